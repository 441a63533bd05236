"""Decisions about outbound calls, without I/O."""
