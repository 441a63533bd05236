"""Cluster volumes, which CSI plugins provide. A *publication* is a volume's use on one node.

    core/spec.py          validate a new volume, or an update
    core/placement.py     choose and reserve a task's volumes, or explain why it waits
    core/publications.py  the state machine of a publication, and what its node receives
    core/calls.py         choose and record the calls to the plugin's controller
    loop.py, plugin.py    make the calls, on the leader
    rpc.py                send nodes their publications, and store their reports
    operations.py         create, list, inspect, update and remove

Invariants:
- The transaction that assigns a task also reserves its volumes.
- Only the node or an operator ends a reservation. Neither a timeout nor a task's stored state does,
  because containers outlive their daemon.
- A call is replicated before it is made. No other call is made until it returns or expires.

The node side is in agent/volumes.
"""
