"""Overlay networks, the HTTP gateway and WireGuard."""
