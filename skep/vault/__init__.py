"""A client for Vault and OpenBao, shared by managers and nodes.

    client.py    the HTTP calls
    errors.py    errors, classified by how the caller can recover
    core/        pure code: responses and settings

Invariants:
- No message or `repr` contains a token, a request body or response data.
- Redirects are not followed, so a token is never sent to another host.

Source:  OpenBao's API documentation, and its "Lease" and "Seal" concept pages.
"""
