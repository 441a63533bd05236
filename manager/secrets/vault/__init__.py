"""Synced secrets: the leader copies values from Vault and stores them as secret versions.

    loop.py ──► sync.py ──► reader.py ──► Vault
    one task     │  ▲        one token for each stack
    for each     ▼  └── `skep secret rotate NAME`
    group       core/plan.py: new versions, or problems

A *group* consists of a stack's secrets that read the same path with the same role.

Invariants:
- A group is read in one request, and is updated atomically.
- A failure never changes a value. It is recorded as a `SyncProblem`. If Vault is sealed or
  unreachable, a single problem covers all secrets.
- A read that changes nothing writes nothing.
- The leader reads with the identity of the secret's stack. Tokens are kept only in memory.
"""
