"""The swarm's `skep.vault.*` labels: where Vault is, and how the cluster logs in."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

from msgspec import Struct

from skep.api.labels.values import SECRET_OR_CONFIG_NAME, LabelSyntax, parse_label

ADDRESS: Final = "skep.vault.address"
CA: Final = "skep.vault.ca"
NAMESPACE: Final = "skep.vault.namespace"
AUTH_PATH: Final = "skep.vault.auth-path"
ROLE: Final = "skep.vault.role"
SYNC_ROLE: Final = "skep.vault.sync-role"

_NAME: Final = r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,127}"
_PATH: Final = re.compile(rf"/?{_NAME}(?:/{_NAME}){{0,15}}/?")

ROLE_SYNTAX: Final = LabelSyntax(re.compile(_NAME), "write the name of a role of the JWT method")
SYNTAX: Final = {
    ADDRESS: LabelSyntax(
        re.compile(
            r"https?://(?:[A-Za-z0-9._-]{1,253}|\[[0-9A-Fa-f:.]{2,45}\])(?::[0-9]{1,5})?"
            rf"(?:/(?!v1/?$){_NAME}){{0,8}}/?"
        ),
        "write Vault's address as https://HOST:PORT, without a user, a password or /v1",
    ),
    CA: SECRET_OR_CONFIG_NAME,
    NAMESPACE: LabelSyntax(_PATH, "write a namespace, such as admin/shop"),
    AUTH_PATH: LabelSyntax(_PATH, "write the path of the JWT method, such as jwt"),
    ROLE: ROLE_SYNTAX,
    SYNC_ROLE: ROLE_SYNTAX,
}


class VaultSettings(Struct, frozen=True, kw_only=True):
    """The parsed labels. Managers send them to nodes, so fields may only be added.

    ca_name:    the secret or config with the CAs of Vault's certificate; "" for the system's CAs.
    ca_pem:     its certificates, which the managers fill in.
    role:       the role in which tasks log in, for leased secrets.
    sync_role:  the role in which the leader logs in, for synced secrets.
    """

    address: str
    ca_name: str = ""
    ca_pem: bytes = b""
    namespace: str = ""
    auth_path: str = "jwt"
    role: str = "skep-task"
    sync_role: str = "skep-sync"


def parse_settings(labels: Mapping[str, str]) -> VaultSettings | None:
    """Parse the swarm's labels; return None if they have no address. Errors: InvalidSpec."""
    values = {
        label: parse_label(labels, label, syntax).strip("/") for label, syntax in SYNTAX.items()
    }
    if not values[ADDRESS]:
        return None
    defaults = VaultSettings(address="")
    return VaultSettings(
        address=values[ADDRESS],
        ca_name=values[CA],
        namespace=values[NAMESPACE],
        auth_path=values[AUTH_PATH].removeprefix("auth/") or defaults.auth_path,
        role=values[ROLE] or defaults.role,
        sync_role=values[SYNC_ROLE] or defaults.sync_role,
    )
