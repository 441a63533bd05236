"""Backups of volumes, their schedules, and the prunes and checks of repositories.

    core/plan.py       builds a backup from a volume's settings (services/core/backup_settings.py)
    core/sets.py       finds the volumes that are backed up together
    core/members.py    chooses the member from which a replication group is backed up
    driver.py          the steps of a backup; upkeep.py has those of prunes and checks
    core/records.py    the stored results; core/schedule.py computes the next times from them
    loop.py            starts what is due (core/due.py); start.py does so on request
    core/shrinkage.py  recognizes a backup that has lost most of its data
    core/retention.py  the snapshots that expire; core/upkeep.py limits them to this cluster's

Invariants:
- A backup is due until a good one has started after the scheduled time. No run is lost with a
  leader, and one run makes up for all that were missed.
- A snapshot's time is stored before its step is sent, so a new leader finds a finished snapshot.
- A set's snapshots become the last good backups in one transaction, and expire together.
- A prune never deletes a volume's newest snapshot with data, nor one of another cluster.
"""
