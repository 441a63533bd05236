"""Decisions of the commands, without I/O."""
