"""Statistics: CPU, memory and network usage, and HTTP requests, in the leader's memory.

    heartbeat ─► reporting/stats_store.py ◄─ loop.py sums each service's tasks, and prunes old data
                     │
                     ├─► listing.py ─► routes.py
                     ├─► history/, which keeps a day of nodes and services
                     └─► the autoscaler

Invariants:
- Samples never enter Raft. They are kept for one term, so a new leader has only the history.
- All times are on the leader's monotonic clock. Nodes report durations only.
- A node can report usage only of itself and of its own tasks. It can report requests to any
  service, since its gateway serves them all, but a task counts only for its own service.
- Queries list only existing objects, so a removed object is hidden before its samples are pruned.
- The leader limits the sampling rate to `MAX_SAMPLES_PER_S`, so in a large cluster most heartbeats
  carry no samples.
- Scans of all tasks run in batches, and yield to the event loop between batches.
"""
