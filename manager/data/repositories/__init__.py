"""Repositories: the restic repositories that secrets describe.

    core/access.py   from a volume or a secret's name to a `Repository`, within a scope
    core/nodes.py    the node that takes a repository's steps
    core/queue.py    the order of operations that cannot share a repository
    core/records.py  remember and forget a repository's id
    open.py          for drivers: wait for the turn, and create the repository on its first use

Invariants:
- A repository is created only while the cluster knows no id for it. An emptied bucket or an
  unmounted folder is therefore an error, until a user resets the repository.
- Credentials are read from the secret's current version for each step, and never stored elsewhere.
"""
