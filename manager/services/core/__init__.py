"""Validation of service specs, free of I/O."""
