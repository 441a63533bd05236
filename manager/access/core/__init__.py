"""Decisions of access control, without I/O."""
