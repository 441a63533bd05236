"""Benchmarks of deploys, rollouts, drains and autoscaling."""
