"""Data locality: a claim binds a volume, a host directory or a stateful slot to its *home* node.

    core/mounts.py       lists the mounts that hold data; core/labels.py reads `skep.stateful`
    core/homes.py        finds a slot's claims, and its sharers; `has_home` says if data is safe
    core/choice.py       chooses the first home of data
    core/binding.py      creates and completes claims, in the transactions that change their tasks
    core/placement.py    pins a pending task to its home, and explains a wait
    core/admission.py    checks the labels, refuses a database's second replica, and warns
    core/hazards.py      predicts data left behind, for plans
    core/adoption.py     finds existing data, for adopt.py and for manager/stacks/homes.py
    scheduler_hooks.py   gives the scheduler the steps of placement.py and binding.py
    operations.py        lists, moves and releases claims

A service makes claims if it is stateful, or if its stack has the defaults of 0.4.0. Every service
follows the claim of a volume, so nothing about a home is written into a spec.

Invariants:
- A claim is written in the transaction that first assigns a task with its data to a node, so no
  task can write data on a node that the store does not know of. The volumes of an image are claimed
  when the node reports the container.
- A claim outlives its tasks, its service and its node. Only a user releases a claim with volumes.
- The node refuses a task whose claimed volume is missing (agent/tasks/claimed_volumes.py).
"""
