"""Workload identity: short-lived JWTs for tasks and for the leader, and the keys that sign them.

    core/claims.py     a task's tokens and claims   keys.py   issue tokens; list and rotate keys
    core/keyring.py    a key's states               loop.py   rotate on schedule
    core/documents.py  JWKS and OIDC discovery      vault.py  checks a key with Vault

Invariants:
- A key is published before it signs any token, and stays published until its last token expires.
- Scheduled rotation never activates a key that the cluster's Vault rejects.
- A node gets tokens only for its own live tasks. Only the leader uses `SYNC_AUDIENCE`.
- Tokens are not stored.

Source:  RFC 7517 and 7519; OpenID Connect Discovery 1.0.
"""
