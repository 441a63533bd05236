"""Decisions about the cluster's backups in a repository, without I/O."""
