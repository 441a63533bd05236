"""Reconcile the tasks of a service with its spec.

A *slot* is the position of one replica, and holds its current and past tasks.

    reconcile.py                           runs the steps below on a draft of the tasks (draft.py)
    replicated.py  global_.py  jobs.py     fill the slots for each service mode
    restart.py                             replaces failed tasks
    updater.py  dirty.py  overlap.py       choose the tasks and the order for a rolling update
    update_progress.py                     measures an update, and pauses it or rolls it back
    failures.py                            turns failed tasks into the evidence for ../../releases/
    handover.py  immediate.py              handle stop-first replacement and immediate rollbacks
    canaries.py                            creates canary tasks; replaces the updater in a rollout
    readiness.py                           compares each replacement with the tasks that it replaces
    failed_rotations.py                    returns to the secrets with which a service has worked
    reload_planning.py                     reloads a task's secrets instead of replacing the task
    failover.py  anchors.py                handle tasks that still serve traffic on a down node
    stand_ins.py                           covers for the stateless tasks of a silent node
    exclusive_jobs.py                      keeps the attempts of a migration from overlapping
    dependencies.py  update_state.py       order starts and updates by `skep.depends_on`
    rollout_order.py                       keeps a rollout behind those of its dependencies
    apply_actions.py                       writes a plan into a transaction

Invariants:
- Everything is a pure function of the stored objects, so a new leader continues where the old one
  stopped. Tasks store their attempt count, restart times and start time, and the progress of an
  update is derived from the tasks.
- Reconciliation is idempotent: once a plan is applied, reconciling again with the same timestamp
  gives an empty plan, except after a rollback, which changes the spec.
- A slot has one runnable task. An old task and its successor overlap only when an update
  starts the new one first, or when a task moves to balance the load (rebalance.py, move.py) or to
  leave a drained node (orchestrator/drain/), or when a lease expires (expiring_leases.py), or
  while its node is away (failover.py, stand_ins.py).
- A replacement is scheduled and pulls its image, then waits in READY until the restart delay has
  elapsed and the old task has stopped. A healthy task is told to stop only once its replacement
  is READY (handover.py).
- A displaced task (node down, gone, or drained past its deadline) is replaced immediately whatever
  its restart policy, and this does not count as a restart attempt. The exception is an exclusive
  job's attempt, which only its node can declare ended.
- Reconciling a large service skips the slots that need no work (slot_index.py). If you add a step
  that reacts to a new slot condition, make the index include slots in that condition.
- The last task of a slot is never deleted: it shows that the slot was filled.

To add a service mode: write its module beside replicated.py, call it from reconcile.py, add its
unit tests, and add its invariants to test_reconcile_faults.py.
"""
