"""Validation of network specs, free of I/O."""
