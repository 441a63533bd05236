"""The volume inventory: which nodes have which named volumes.

    reports.py          stores a node's report, using the transactions and limits in core/changes.py
    core/mounts.py      lists the volumes in which a task keeps data on its node
    core/locations.py   finds the nodes that have a volume, and orders them for the scheduler

`orchestrator/data_loss/` warns when moving a task would separate it from its volumes.

Invariants:
- The inventory is replicated, so a new leader knows the volumes of a node that is down. A node's
  entries are deleted when the node is removed.
- An unlisted volume counts as absent only if the node's report is complete, and newer than the
  node's tasks that mount it. Otherwise its presence is inferred from those tasks.
- The inventory is capped at about 200,000 volumes, regardless of how many the nodes report.
"""
