"""Claim logic, without I/O."""
