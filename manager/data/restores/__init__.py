"""Restores: `skep volume backups`, `skep volume restore` and `skep node recover`.

    snapshots.py        lists the snapshots of repositories, through a node
    restore.py          starts the restore of a set, as core/members.py and core/plan.py decide
    recover.py          starts a restore for each group of a lost node's volumes, as
                        core/lost_nodes.py, core/lost_data.py and core/recovery.py decide
    recover_members.py  does so for replication groups, as core/group_recovery.py decides
    core/group_restore.py  plans the restore of a whole group; core/group_start.py stores both
    driver.py           installs the staging volumes that stage.py fills
    load.py             loads a dump, in the one-off task of core/load_task.py
    core/snapshots.py   decides who sees a snapshot
    core/choice.py      chooses one; core/order.py finds the last despite a wrong clock
    core/recovery_sources.py  chooses between a snapshot and the copies of a lost volume
    core/volumes.py     gives a restored volume its owner, labels, claim and load command
    core/rollback.py    turns a failed restore back to the old data
    core/points.py      records the restored data in its claim, for later recoveries
    core/start.py       stores the operation

Invariants:
- A restore chooses its snapshots and its node at the start. A new leader continues with these.
- Until the switch, a restore writes only to staging volumes.
- A member of a replication group gets a snapshot only while all other members are emptied.
- Any other recovery moves a claim only together with all data that the claim's services mount,
  except the data that the user has given up by name.
"""
