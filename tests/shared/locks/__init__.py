"""The types and scripts of locks, and threads and processes that hold locks."""
