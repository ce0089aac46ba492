"""The command `compare`: its options, output and checks."""
