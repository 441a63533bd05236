"""Volume operations: one stored state machine for moves, backups and restores.

    core/machine.py   the transitions; core/tasks.py stops the tasks, and judges their start
    core/pulls.py     pulls the tasks' images on the target node, before they stop
    loop.py           starts a runner for each operation, on the leader
    runner.py         takes an operation through its phases; cleanups.py follows
    driver.py         what a kind of operation implements, and what it may call
    stalls.py         marks an operation that makes no progress
    steps.py          sends a step to a node
    task_output.py    reads the last lines of a one-off task (core/staged_tasks.py, core/output.py)
    routes.py         lists and cancels operations

Invariants:
- A phase is stored before its first step is sent, and a new leader repeats the phase. So a late
  step of a former leader is never ahead of the stored phase.
- Only the runner changes the phase. A user's cancellation is a flag that the runner follows.
- The hold on the claims follows from the phase, so it cannot outlive the operation.
"""
