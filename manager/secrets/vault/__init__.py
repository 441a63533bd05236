"""Synced secrets: the leader copies values from Vault into ordinary versions.

    loop.py ──► sync.py ──► reader.py ──► Vault
    one task     │  ▲        one token for each stack
    for each     ▼  └── `skep secret rotate NAME`
    group       core/plan.py: new versions, or problems

A *group* consists of a stack's secrets that read the same path with the same role.

Invariants:
- A group is read in one request, and is updated atomically.
- A failure never changes a value. It is stored as a `SyncProblem`: once for all secrets if Vault is
  sealed or unreachable.
- A read that changes nothing writes nothing.
- The leader reads with the identity of the secret's stack. Its tokens are only in memory.
"""
