"""A node's copy of the cluster's policy, users and credentials."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from api.types.access import AccessPolicy, Credential, User


class AccessReplica:
    """The `AccessSource` of a daemon. It calls `on_change` after each change.

    authority: the CA that signs users' certificates, in PEM; "" if there is none.
    """

    def __init__(self) -> None:
        self.authority = ""
        self.on_change: list[Callable[[], None]] = []
        self._policy: AccessPolicy | None = None
        self._users: dict[str, User] = {}
        self._credentials: dict[str, Credential] = {}

    def get_policy(self) -> AccessPolicy | None:
        """Return the policy, or None."""
        return self._policy

    def find_credential(self, credential_id: str) -> tuple[Credential, User] | None:
        """Return a credential and its user, or None."""
        credential = self._credentials.get(credential_id)
        user = None if credential is None else self._users.get(credential.UserID)
        return None if credential is None or user is None else (credential, user)
