"""The decisions of restores, without I/O."""
