"""Probe the node's members of replication groups for their role, their sync and their lag.

    monitor.py       repeats one task's probes, and publishes the results
    probes.py        runs a probe in a container
    core/answers.py  interprets responses and exit codes

The role goes into the task's status, and the lag into heartbeats. Clients follow neither: their
nodes ask this one directly (`engine/paths/primaries.py`).
"""
