"""Decisions about sealed secrets, without I/O."""
