"""Decisions of the safeguards, without I/O."""
