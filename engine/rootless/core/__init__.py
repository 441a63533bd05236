"""Decisions of rootless mode, without I/O."""
