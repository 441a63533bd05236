"""Decisions of the gateway on managers, free of I/O."""
