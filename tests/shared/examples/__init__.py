"""Run the code of the documentation, the examples and the demonstrations."""
