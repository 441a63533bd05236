"""The volume inventory: which nodes have which named volumes.

    reports.py          stores a node's report; core/changes.py has its transactions and limits
    core/mounts.py      lists the volumes in which a task keeps data on its node
    core/locations.py   finds the nodes that have a volume, and orders them for the scheduler

`orchestrator/data_loss/` warns when moving a task would separate it from its volumes.

Invariants:
- The inventory is replicated, so a new leader knows the volumes of a node that is down. They are
  forgotten when the node is removed.
- An unlisted volume counts as absent only if the node's report is complete, and newer than the
  node's tasks that mount it. Otherwise its presence is inferred from those tasks.
- The cluster stores about 200,000 volumes at most, however many the nodes report.
"""
