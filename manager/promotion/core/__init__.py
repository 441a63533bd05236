"""The decisions of a promotion, without I/O."""
