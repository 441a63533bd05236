"""Decisions about the backup and the restore of the whole cluster, without I/O."""
