"""Decisions about cluster volumes, without I/O."""
