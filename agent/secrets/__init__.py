"""Secrets that change while their task runs: reloads, leases and identity tokens."""
