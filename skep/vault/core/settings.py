"""The swarm's `skep.vault.*` labels: where Vault is, and how the cluster logs in."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from msgspec import Struct

from skep.api.labels.table.vault import (
    VAULT_ADDRESS,
    VAULT_AUTH_PATH,
    VAULT_CA,
    VAULT_NAMESPACE,
    VAULT_ROLE,
    VAULT_SYNC_ROLE,
)

_TASK_ROLE: Final = "skep-task"


class VaultSettings(Struct, frozen=True, kw_only=True):
    """The parsed labels. Managers send them to nodes, so fields may only be added.

    ca_name:    the secret or config that holds Vault's CA bundle; "" for the system's CAs.
    ca_pem:     the content of that CA bundle, filled in by the managers.
    role:       the role that tasks log in with, for leased secrets.
    sync_role:  the role that the leader logs in with, for synced secrets.
    """

    address: str
    ca_name: str = ""
    ca_pem: bytes = b""
    namespace: str = ""
    auth_path: str = VAULT_AUTH_PATH.default
    role: str = _TASK_ROLE
    sync_role: str = VAULT_SYNC_ROLE.default


def parse_settings(labels: Mapping[str, str]) -> VaultSettings | None:
    """Parse the swarm's labels; return None if they have no address. Errors: InvalidSpec."""
    address = VAULT_ADDRESS.parse(labels)
    if not address:
        return None
    return VaultSettings(
        address=address.strip("/"),
        ca_name=VAULT_CA.parse(labels),
        namespace=VAULT_NAMESPACE.parse(labels).strip("/"),
        auth_path=VAULT_AUTH_PATH.parse(labels).strip("/").removeprefix("auth/"),
        role=VAULT_ROLE.parse(labels) or _TASK_ROLE,
        sync_role=VAULT_SYNC_ROLE.parse(labels),
    )
