"""Decisions about synced secrets, without I/O."""
