"""The access control documents that the leader sends to the nodes, which store them."""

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
    """Documents by key; b"" deletes a key. A complete update also deletes all unlisted keys."""

    sequence: int
    is_complete: bool
    documents: dict[str, bytes]
