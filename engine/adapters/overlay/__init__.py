"""Overlay networks in this host's kernel."""
