"""Decisions about builds, without I/O."""
