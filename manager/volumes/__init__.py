"""Cluster volumes, provided by CSI plugins. A *publication* is a volume's attachment to one node.

    core/spec.py          validate a new volume, or an update
    core/placement.py     choose and reserve a task's volumes, or explain why the task must wait
    core/publications.py  the state machine of a publication, and what its node receives
    core/calls.py         choose and record the calls to the plugin's controller
    loop.py, plugin.py    make the calls, on the leader
    rpc.py                send nodes their publications, and store their reports
    operations.py         create, list, inspect, update and remove

Invariants:
- The transaction that assigns a task also reserves its volumes.
- Only the node or an operator ends a reservation. A timeout or a task's stored state is not
  enough, because containers outlive their daemon.
- A controller call is recorded in Raft first, and blocks other calls until it returns or expires.

The node side is in agent/volumes.
"""
