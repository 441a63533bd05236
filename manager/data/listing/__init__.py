"""List the volumes of all nodes, and delete the copies that moves and restores have kept.

    routes.py       `skep volume ls` and `skep volume prune`; they ask the nodes through tunnels
    core/rows.py    merges claims, the inventory and the nodes' answers into a row for each volume
    core/members.py joins the rows of a replication group's members
    core/users.py   finds the services that mount each volume
    core/prune.py   decides which kept copies may go

Invariants:
- Sizes are samples, and are never stored. A node's answer replaces its stored inventory.
- Without `Force`, a copy is deleted only if a node has just confirmed that the volume exists.
"""
