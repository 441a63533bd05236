"""Ports: the protocols that operations depend on; engine/adapters implements them."""
