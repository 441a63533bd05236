"""Decisions about backups: when they are due, and which snapshots are kept."""
