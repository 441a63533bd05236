"""Decisions of the gateway on a node, free of I/O."""
