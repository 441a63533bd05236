"""The documents in which the leader sends the state of access control, and nodes store it."""

from __future__ import annotations

from typing import Final

from msgspec import Struct

POLICY_KEY: Final = "policy"
"""An `AccessPolicy` in JSON, without its providers."""
AUTHORITY_KEY: Final = "authority"
"""The certificate of the users' CA, in PEM."""
EXCLUDED_SCOPES_KEY: Final = "excluded-scopes"
"""A JSON list of the scopes that may not use the node."""
USER_PREFIX: Final = "user/"
"""Followed by an id: a `User` in JSON."""
CREDENTIAL_PREFIX: Final = "credential/"
"""Followed by an id: a `Credential` in JSON."""

POLICY_WITHOUT_GRANTS: Final = b"{}"


class AccessUpdate(Struct, frozen=True):
    """Documents by key, where b"" removes one. A complete update removes all others too."""

    sequence: int
    is_complete: bool
    documents: dict[str, bytes]
