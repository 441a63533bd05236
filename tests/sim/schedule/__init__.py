"""Seeded random schedules: Raft cores on simulated clocks, network and disks, with faults."""
