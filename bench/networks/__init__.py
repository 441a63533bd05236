"""Benchmarks of overlay networks, their probes, and WireGuard."""
