"""The keeper restores the kernel state that other programs change in the host's namespace."""
