"""Adapters for runc, conmon and the kernel state of running containers."""
