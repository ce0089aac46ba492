"""Faults between client and server: cut connections, and late, lost or wrong replies."""
