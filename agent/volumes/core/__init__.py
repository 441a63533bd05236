"""Decisions about the cluster volumes of a node, without I/O."""
