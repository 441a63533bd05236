"""Drain logic, without I/O."""
