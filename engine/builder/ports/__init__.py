"""Protocols that the builder depends on."""
