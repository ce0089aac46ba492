"""Failovers and slot migrations in clusters and Sentinel deployments, and load during them."""
