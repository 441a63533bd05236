"""Benchmarks of moves and backups of volumes."""
