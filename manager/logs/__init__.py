"""The logs of services and tasks, read from their nodes.

On the leader, `broker.py` requests the selected tasks' logs from nodes and `subscription.py` merges
them by time. `read.py` serves them in Docker's stream format, and `merged_lines.py` as JSON lines.
"""
