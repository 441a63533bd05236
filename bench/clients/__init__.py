"""Benchmarks of the `skep` command, and of its tunnels to tasks."""
