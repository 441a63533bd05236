"""Benchmarks of a node's footprint, installation, durability and upgrade."""
