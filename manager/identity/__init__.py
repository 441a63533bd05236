"""Workload identity: short-lived JWTs for tasks and for the leader, and the keys that sign them.

    core/claims.py     what a token says          vault.py    does Vault trust a key?
    core/audiences.py  which tokens a task gets   keys.py     issue tokens; list and rotate keys
    core/keyring.py    the life of a key          loop.py     rotate on schedule
    core/documents.py  JWKS and OIDC discovery    signing.py  cryptography, in threads

Invariants:
- A key is published before it signs, and until its last token has expired.
- The schedule never activates a key that the cluster's Vault rejects.
- A node gets tokens only for its own tasks that should run. Only the leader uses `SYNC_AUDIENCE`.
- Tokens are not stored.

Source:  RFC 7517 and 7519; OpenID Connect Discovery 1.0.
"""
