"""Workload identity: short-lived JWTs for tasks and for the leader, and the keys that sign them.

    core/claims.py     authorization and claims     keys.py   token issuance, manual key rotation
    core/keyring.py    signing key life cycle       loop.py   scheduled key rotation
    core/documents.py  JWKS and OIDC discovery      vault.py  the check that Vault trusts a key

Invariants:
- A key is published before it signs any token, and stays published until its last token expires.
- Scheduled rotation never activates a key that the cluster's Vault rejects.
- A node gets tokens only for its own live tasks. Only the leader uses `SYNC_AUDIENCE`.
- Tokens are not stored.

Source:  RFC 7517 and 7519; OpenID Connect Discovery 1.0.
"""
