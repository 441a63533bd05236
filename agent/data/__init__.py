"""A node's part in moves, backups and restores of volumes: it takes the leader's steps.

    routes.py      the route for steps
    runner.py      runs a step for as long as its stream is open, and rejects outdated steps
    handlers.py    the function for each type of step
    staging.py     creates, installs and discards staging volumes, and retires old data
    commands.py    runs a user's command in a container
    dumps.py       stages a database's dump for its standby copy
    trials.py      examines the task of a trial restore
    inventory.py   lists the named volumes for the managers; sizes.py measures them
    restic/        backs up volumes to repositories, and fetches them
    cluster/       writes the whole cluster to a repository, and restores it on a new node
    copy/          copies volumes between nodes with rsync
    safeguards/    free space, mapped files and preconditions, for all of these
    sandbox/       runs rsync or restic on one volume, whose files cannot lead it elsewhere

Invariants:
- A step can be repeated after any interruption, and its processes end with it.
- Only staging volumes are written to or deleted. All other data is only read or renamed.
- A step's request may hold credentials, so it is never logged, audited or shown to a plugin.
"""
