"""The decisions of volume operations, without I/O."""
