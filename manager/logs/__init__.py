"""The logs of services and tasks, read from their nodes.

On the leader, `broker.py` requests the selected tasks' logs from nodes and `subscription.py` merges
them by time. `read.py` serves them in Docker's stream format, and `merged_lines.py` as JSON lines.

Nodes also keep the logs of removed tasks. `targets.py` and `core/kept.py` select those that a user
may read, which each node sends as one more stream. `kept.py` lists and deletes them by tunnel.
"""
