"""Moves, backups and restores in the simulated cluster: the real leader, on simulated disks."""
