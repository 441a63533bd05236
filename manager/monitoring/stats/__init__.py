"""Statistics: the last hour of CPU, memory and network usage, in the leader's memory.

    heartbeat ─► reporting/stats_store.py ◄─ loop.py sums each service's tasks, and prunes old data
                     │
                     ├─► listing.py ─► routes.py
                     └─► the autoscaler

Invariants:
- Samples never enter Raft. They are kept for one term, so a new leader starts without history.
- All times are on the leader's monotonic clock. Nodes report durations only.
- A node can report only on itself and on its own tasks.
- Queries list only existing objects, so a removed object is hidden before its samples are pruned.
- The leader limits the sampling rate to `MAX_SAMPLES_PER_S`, so in a large cluster most heartbeats
  carry no samples.
- Scans of all tasks run in batches, and yield to the event loop between batches.
"""
