"""Back up the whole cluster to a repository, and adapt its state when it is restored.

    driver.py               writes the local images that the repository lacks, and then the state
    loop.py                 starts backups on the schedule, and after changes (core/changes.py)
    routes.py               starts one on request; lets new nodes replace the former ones
    expiry.py               the cluster's part in a prune (core/retention.py)
    core/start.py           checks the repository and its key, and builds the operation
    core/images.py          the nodes that can send an image, and the images that none can
    core/restore.py         the first transaction of a restored cluster
    core/former_nodes.py    matches new nodes with former ones by hostname
    core/summary.py         describes a backup's state, for the node that restores it

Invariants:
- The leader encrypts the state, and no step has its key.
- A backup is good only with all needed images. One that lacks any never displaces a good one.
- A restored cluster resumes no operation, and deletes none of the original's snapshots.
- After a restore from a repository, no schedule runs until a user backs the cluster up.
"""
