"""Back up volumes to restic repositories, and fetch them from there.

    backup.py       the step that writes a snapshot and its receipt
    files.py        saves a volume's files, and chooses the parent snapshot
    fetch.py        the step that restores a snapshot into a staging volume
    repository.py   the steps that open, list, prune and check a repository
    hooks.py        the commands before and after a backup, and their journal
    losses.py       warns of the names that restic cannot keep
    survey.py       counts a volume's files, and finds odd names, holes and links; runs in a sandbox
    apply_layout.py gives restored files their holes and links; runs in a sandbox
    client.py       `Restic`: restic's commands on one repository; also usable outside a step
    runner.py       bounds the wait for a lost server, and removes stale locks
    output.py       reads restic's JSON output
    process.py      runs restic once, with its credentials in memory
    locks.py        records the runs that may have left a lock
    cache.py        bounds restic's cache, and finds the ids of snapshots in it
    core/           the tags of snapshots, the meaning of restic's errors, and ssh's settings

Invariants:
- A snapshot counts only with its receipt, which is written after everything else has succeeded.
- Exit code 0 proves little: each command's caller judges what restic reports as skipped.
- Nothing is deleted or chosen from a partial listing.
- Only `OpenRepository` creates a repository. Every step first compares the repository's id.
- Credentials are in restic's environment or in memory files, and are masked in its errors.
- Snapshots without Skep's tags are never listed or deleted.
"""
