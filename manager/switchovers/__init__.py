"""Runs the switchovers of replication groups. `orchestrator/groups/` decides on them.

loop.py  runs the command of each stored request in the primary's task, at least once
rpc.py   moves the primaries off a node that shuts down
"""
