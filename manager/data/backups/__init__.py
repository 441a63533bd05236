"""Backups of volumes, their schedules, and the prunes and checks of repositories."""
