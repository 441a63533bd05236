"""The decisions of a drain, without I/O."""
