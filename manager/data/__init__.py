"""The data in volumes: moves, backups and restores.

    operations/   the state machine that runs all of them, and the steps that nodes take
    moves/        `skep volume move`
    standby/      standby copies on a second node, and takeovers
    stack_copies/ `skep deploy --data-from`
    listing/      `skep volume ls`, `prune` and `rm`
    status/       the findings, metrics and notifications about backups
    backups/      `skep volume backup` and `check`, schedules and retention
    cluster/      the whole cluster in a repository, and its state after a restore
    repositories/ the restic repositories that secrets describe
    restores/     `skep volume backups` and `restore`, and `skep node recover`
    major_upgrades/ a new major version of PostgreSQL, as a restore of its own dump
    trials/       `skep volume trial`, and the schedule of trial restores
    snapshots/    `skep volume hand-over` and `forget`
    core/         finds a volume's node, its kept copies, and the volumes that must stay with it
    drivers.py    the driver of each kind of operation

Invariants:
- A name is resolved for a stack (`state/queries/volume_ids.py`), since scopes may share names.
- A snapshot stays with the scope that took it (`state/queries/data_owners.py`).
- New data is prepared in a staging volume. Old data is renamed, and only a user deletes it.
- A claim changes its node in one transaction, while none of its tasks runs on a connected node.
"""
