"""The commands `locks` and `unlock`."""
