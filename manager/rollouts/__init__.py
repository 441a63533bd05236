"""Canary and blue-green rollouts."""
