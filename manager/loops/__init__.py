"""Building blocks of a control loop, which reconciles the current state with the desired state.

    store ── watch ──► run_controller ──► resync     read everything, once
                                          on_event   record each change
                                          reconcile  plan, then commit with store.batch

Each feature has its loops in its own folder, and adds them to each `Term` (`term.py`).

Invariants:
- A loop keeps only state that it can read from the store again. It resyncs when it starts, after a
  failure, and when its watch falls behind.
- The transaction rechecks a plan's preconditions: that the service's spec is unchanged, that the
  task is still pending, and that states only move forward.
- `run_controller` does not debounce. Changes that arrive during a reconciliation are processed
  together.
- The cost of a change is proportional to its size: a loop enqueues only the affected slots, nodes
  or services, and works in time slices. A new leader's initial full read is time-sliced too.
- Under load, the dispatcher serves nodes at a limited rate, so that a message carries many tasks.
- After a service is reconciled, it cools down for four times as long as the reconciliation took
  (`delay_queue.py`), so that no service can monopolise the CPU.
- A task that needs no allocation becomes pending in the transaction that creates it, which
  saves a Raft log entry.
- A node's status report changes only that node's tasks, and only advances their state. The node's
  timestamp is clamped between the time of the previous report and the leader's current time.

A loop for services is a class with `resync`, `on_event`, `reconcile` and `run`; other loops need
only `run`. Add it in the feature's `feature.py`, with `term.add_loop`. A loop that fails is
restarted, and `skep status` names it.
"""
