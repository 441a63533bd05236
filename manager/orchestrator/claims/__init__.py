"""Data locality: a claim pins a volume, a host directory or a stateful slot to a node.

    core/mounts.py       lists the mounts that hold data; core/labels.py reads `skep.stateful`
    core/consumers.py    finds a slot's claims, and the services that share its data
    core/node_choice.py  chooses the node for new data
    core/binding.py      creates and completes claims, in the transactions that change their tasks
    core/placement.py    pins a pending task to its data's node, and explains why it waits
    core/admission.py    checks the labels, refuses a database's second replica, and warns
    core/hazards.py      predicts data left behind, for plans
    core/adoption.py     finds existing data, for adopt.py and for manager/stacks/claims.py
    scheduler_hooks.py   plugs placement.py and binding.py into the scheduler
    operations.py        lists, moves and releases claims

A service creates claims if it is stateful, or if its stack uses the 0.4.0 defaults. A claim applies
to every service that mounts the volume, so the pinned node is never written into a spec. The manual
and the messages call that node the data's *home*.

Invariants:
- A claim is written in the transaction that first assigns a task with its data to a node, so no
  task can write data on a node that the store does not know of. The volumes of an image are claimed
  when the node reports the container.
- A claim outlives its tasks, its service and its node. Only a user releases a claim with volumes.
- The node refuses a task whose claimed volume is missing (agent/tasks/claimed_volumes.py).
"""
