"""WireGuard between the nodes: the leader's part. See docs/reference/wireguard.md.

    routes.py ──► the swarm's labels ──┐
                                       ▼
    rpc.py ◄──► loop.py ──► core/members   each node's address, keys and readiness, in the store
                   │    ──► core/phases    the next phase
                   │    ──► core/rotation  the nodes that may use their next keys
                   │    ──► core/relays    the relay slots
                   └──► feed.py, core/peer_table   one stream of changes for each node

`core/reports.py` holds the nodes' reports, which stay in the leader's memory. From them,
`core/progress.py` finds what a step waits for; `core/status.py` and `core/findings.py` show it.

Invariants:

- Nodes that may carry traffic are never more than one phase apart.
- A node that is down delays nothing. It applies the current phase before any network.
- No two nodes have the same address or key, and only a node itself sets its keys.
- A new leader takes no step until all nodes have reported to it.
"""
