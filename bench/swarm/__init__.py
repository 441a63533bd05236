"""Benchmarks of services and of the managers' API, beside Docker's swarm."""
