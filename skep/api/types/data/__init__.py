"""The homes of volumes, and their moves, backups, restores and replication."""
