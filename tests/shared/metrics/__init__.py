"""Record and check statistics, metrics and spans."""
