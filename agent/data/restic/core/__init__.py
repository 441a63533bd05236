"""Decisions about restic's snapshots, errors and settings, without I/O."""
