"""Node health: collect the nodes' reports, derive findings, and detect network partitions.

A node is *partitioned* ("cut off" in messages) if it cannot reach its peers on an overlay network.

The leader keeps each report in memory until its node's session ends. Reports are
untrusted input and may be false, so `core/reports.py` truncates and sanitizes each of them.
`core/evidence.py` decides how long a report counts.

    core/reports ──► core/findings ──────────────► findings of `skep status`
                 └─► loop, core/partitions ──────► scheduling and service updates

`core/graph.py` decides which end of a broken path is at fault. Both branches above use it.
"""
