"""Validation of the swarm's spec, free of I/O."""
