"""Leased secrets: values that a node fetches from Vault for one task, renews, and revokes.

`task_leases.py` manages the lifecycle of a task's leases, using the state machine in
`core/lease.py`. `delivery.py` delivers their values to the task, and acquires a replacement lease
(the "successor") before a lease expires.

Invariants:
- A Vault token is stored before it is used, so a crash never leaks a lease.
- A lease is revoked only after its task has ended or has been notified of the replacement.
- Renewals and revocations only need Vault, so they work while no manager is available.
"""
