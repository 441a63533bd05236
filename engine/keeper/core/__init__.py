"""The keeper's decisions, without I/O."""
