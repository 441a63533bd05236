"""Overload protection: a busy manager slows down, but the cluster keeps working.

Each module below breaks a feedback loop in which a delay causes more work. The columns show the
problem, the module and its remedy:

    a late heartbeat marks a node down      core/lag.py            deadlines pause during leader lag
    a busy leader is deposed                heartbeat_repeater.py  a thread repeats its heartbeats
    a burst of requests stalls the loop     admission.py           bounded, time-sliced queues
    all agents register at once             core/cluster_size.py   reconnects are jittered
    many lost nodes restart many tasks      core/evictions.py      evictions are rate-limited

`monitor.py` owns the queues, and measures how far the manager is behind (`core/lag.py`).
`middleware.py` queues each HTTP request by its request class, called a lane (`core/lanes.py`).
Overload is reported as an event and as a status finding. `stop.py` bounds the time of a shutdown.

Invariants:
- A queue rejects work before starting it, and tells the caller when to retry.
- A dead node is eventually marked down, however slow the leader is.
- Only the node status is persisted, so a new leader can resume from the node objects alone.
"""
