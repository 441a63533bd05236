"""Secrets and configs that change while their task runs: reloads, leases and identity tokens."""
