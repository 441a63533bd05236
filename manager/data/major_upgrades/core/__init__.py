"""Decisions about major upgrades, without I/O."""
