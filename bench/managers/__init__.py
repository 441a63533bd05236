"""Benchmarks of the managers' store, scheduler, links and statistics."""
