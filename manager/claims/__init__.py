"""Stateful services (`skep.stateful`): a claim binds each slot to its node and its volumes.

    core/labels.py     reads the label; core/admission.py checks the spec
    core/binding.py    creates and completes claims, in the transactions that change their tasks
    core/placement.py  pins a pending task to its claim's node, and explains a wait
    operations.py      lists, moves and releases claims

Invariants:
- A claim is written in the transaction that first assigns its slot to a node, so no task can write
  data on a node that the store does not know of.
- A claim outlives its tasks, its service and its node. Only a user releases a claim with volumes.
- The node refuses a task whose claimed volume is missing (agent/tasks/claimed_volumes.py).
"""
