"""Interfaces of the kernel's tunnels, and of the HTTP gateway."""
