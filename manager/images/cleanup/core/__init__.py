"""Decisions about unneeded images, without I/O."""
