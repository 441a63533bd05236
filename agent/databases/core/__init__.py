"""Decisions about declared databases, without I/O."""
