"""Leased secrets: values that a node fetches from Vault for one task, renews, and revokes.

`task_leases.py` holds a task's leases through their life, by the state machine in `core/lease.py`.
`delivery.py` gives their values to the task, and gets successors before they expire.

Invariants:
- A token is stored before it is used, so no crash loses track of a lease.
- A lease is revoked only after its task has ended, or was notified of a new lease.
- Renewals and revocations need Vault, but no manager.
"""
