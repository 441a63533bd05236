"""Skep beside Docker Swarm and Nomad, in the cases of docs/benchmarks.md."""
