"""Consensus tests with real processes and disks: kills, freezes, partitions and full disks."""
