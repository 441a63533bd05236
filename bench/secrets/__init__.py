"""Benchmarks of secrets and Vault."""
