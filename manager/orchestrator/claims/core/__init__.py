"""Decisions about claims, without I/O."""
