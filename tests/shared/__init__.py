"""The helpers of the Python tests, with one package for each subject."""
