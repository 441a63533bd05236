"""Node drains: move a node's tasks away without interrupting their services.

`operations.py` starts a drain, and `loop.py` advances it through the states of `core/lifecycle.py`.
The orchestrator moves tasks (`core/moves.py`), start-first or stop-first (`../core/overlap.py`),
within each service's disruption budget (`core/budget.py`). For a dry run, `operations.py` runs the
same code in a transaction that is never committed (`simulation.py`).

Invariants:
- Progress is stored in the node and task objects, so a new leader can resume a drain.
- A task that writes to a volume stops before its replacement starts.
- A task that cannot leave the node stops after its clients have moved (`core/clients.py`).
- Until its deadline, a drain waits for the copies of the node's local images (`core/images.py`).
- At the deadline, all remaining tasks are stopped, except for members of replication groups.
- If a node's availability is `drain` but it has no drain record, all of its tasks are evicted at
  once, as older managers expect.
"""
