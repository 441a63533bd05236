"""Secret drivers: plugins that the leader asks for a secret's value when it assigns a task.

The values stay in the leader's memory (dispatcher/core/driver_values.py), and never enter the Raft
log. The dispatcher holds a task back until `loop.py` has fetched them, so it never waits for a
plugin.
"""
