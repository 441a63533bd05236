"""Log files of containers."""
