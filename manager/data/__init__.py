"""The data in volumes: moves, backups and restores."""
