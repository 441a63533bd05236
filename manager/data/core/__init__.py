"""Queries about the data in volumes, without I/O."""
