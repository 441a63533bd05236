"""Vault response parsing and settings. This package performs no I/O."""
