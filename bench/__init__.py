"""Benchmarks. Most run the same workload on Skep and on dockerd, and print the ratio."""
