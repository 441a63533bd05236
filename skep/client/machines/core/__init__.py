"""Decisions about machines, without I/O."""
