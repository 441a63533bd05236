"""Signature formats and their verification; no I/O."""
