"""Decisions about a selection of snapshots, without I/O."""
