"""Conversions to Docker's file formats and paths, without I/O."""
