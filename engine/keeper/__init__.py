"""The keeper restores the host's kernel network state when other programs change it."""
