"""The command `compare`: its options, runs, checks and output."""
