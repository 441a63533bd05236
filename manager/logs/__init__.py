"""The logs of services and tasks, read from their nodes.

The leader's `broker.py` asks the nodes for the selected tasks' logs, and `subscription.py` merges
them by time. `read.py` serves Docker's stream, and `merged_lines.py` the JSON lines of a stack.
"""
