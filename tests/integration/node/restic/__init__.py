"""The steps of backups, with real restic and real servers."""
