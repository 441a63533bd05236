"""Daemon startup: its configuration, its directories, and the id maps of containers."""
