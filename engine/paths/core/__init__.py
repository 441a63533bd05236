"""Decisions about paths to other nodes, without I/O."""
