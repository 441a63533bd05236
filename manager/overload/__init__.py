"""Overload protection: a busy manager slows down, but the cluster keeps working.

Each part breaks one feedback loop, in which a delay causes more work:

    a late heartbeat marks a node down      core/lag.py            deadlines pause during leader lag
    a busy leader is deposed                heartbeat_repeater.py  a thread repeats its heartbeats
    a burst of requests stalls the loop     admission.py           bounded queues, served in slices
    all agents register at once             core/cluster_size.py   reconnects are jittered
    many lost nodes restart many tasks      core/evictions.py      nodes go down at a limited rate

`monitor.py` owns the queues, and measures how far the manager is behind (`core/lag.py`).
`middleware.py` queues each HTTP request in its lane, or priority class (`core/lanes.py`). An event
and findings make overload visible, and `stop.py` limits how long a shutdown takes.

Invariants:
- A queue rejects work before starting it, and tells the caller when to retry.
- A dead node is eventually marked down, however slow the leader is.
- Only the node status is persisted, so a new leader needs no state other than the nodes.
"""
