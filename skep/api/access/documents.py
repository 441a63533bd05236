"""Keys and format of the access control data that the leader replicates to each node."""

from __future__ import annotations

from typing import Final

from msgspec import Struct

POLICY_KEY: Final = "policy"
"""Key for the policy; the value is a JSON-encoded `AccessPolicy` without its providers."""
AUTHORITY_KEY: Final = "authority"
"""Key for the PEM-encoded certificate of the user CA."""
EXCLUDED_SCOPES_KEY: Final = "excluded-scopes"
"""Key for the JSON list of scopes that may not use the node."""
USER_PREFIX: Final = "user/"
"""Key prefix for users, followed by the id; the value is a JSON-encoded `User`."""
CREDENTIAL_PREFIX: Final = "credential/"
"""Key prefix for credentials, followed by the id; the value is a JSON-encoded `Credential`."""

POLICY_WITHOUT_GRANTS: Final = b"{}"


class AccessUpdate(Struct, frozen=True):
    """Documents by key; b"" deletes a key. A complete update also deletes all unlisted keys."""

    sequence: int
    is_complete: bool
    documents: dict[str, bytes]
