"""Judge the state of backups, without I/O."""
