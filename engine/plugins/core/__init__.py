"""Decisions about managed plugins, without I/O."""
