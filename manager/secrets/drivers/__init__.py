"""Secret drivers: plugins that the leader asks for a secret's value when it assigns a task.

The values stay in the leader's memory (dispatcher/core/driver_values.py), and never enter the Raft
log. The dispatcher never blocks on a plugin: it withholds a task until `loop.py` has fetched the
values of the task's secrets.
"""
