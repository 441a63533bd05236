"""Benchmarks of access control."""
