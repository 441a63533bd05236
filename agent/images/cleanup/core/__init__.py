"""Decisions about the removal of images, without I/O."""
