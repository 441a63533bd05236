"""Benchmarks of one engine: containers, images, files, listings and logs."""
