"""Decisions about tokens and signing keys, without I/O."""
