"""Node drains: move a node's tasks away without interrupting their services.

`operations.py` starts a drain, and `loop.py` advances it through the states of `core/lifecycle.py`.
The orchestrator moves tasks (`core/moves.py`), start-first or stop-first (`../core/overlap.py`),
within each service's budget (`core/budget.py`). `operations.py` predicts a drain by running that
code on a draft of the state (`simulation.py`).

Invariants:
- A drain is stored in its node and each move in its tasks, so a new leader continues both.
- A task that writes to a volume stops before its replacement starts.
- Every drain ends: at the deadline, all remaining tasks are stopped.
- A drained node without a stored drain is emptied at once, as older managers expect.
"""
