"""Connect to the cluster's Vault, and check that it trusts a signing key before its activation.

A Vault that is configured with static public keys does not pick up a new signing key. To detect
this, the check logs in with an audience that no role accepts. Vault verifies the signature before
the audience, so the error shows whether it knows the key.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from manager.gateway.core.ca_labels import get_swarm_labels
from manager.identity.core.claims import TokenRequest
from manager.identity.core.settings import load_vault_settings
from manager.identity.keys import issue_token
from manager.state.core.query import View
from manager.state.objects.signing_key import SigningKey
from manager.state.replicated_store import ReplicatedStore
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.table.vault import VAULT_ADDRESS
from skep.vault.client import VaultClient
from skep.vault.core.responses import UNKNOWN_KEY_HINT, is_unknown_key
from skep.vault.core.settings import VaultSettings
from skep.vault.core.sources import parse_source
from skep.vault.errors import VaultRefused, VaultUnavailable

_PROBE_REQUEST: Final = TokenRequest({"sub": "key-check", "kind": "key-check"}, "skep-key-check")
_MAX_SECRET_ROLES: Final = 3


def create_client(settings: VaultSettings) -> VaultClient:
    """Return a client for the swarm's Vault."""
    return VaultClient(settings.address, settings.ca_pem, settings.namespace)


async def check_key(store: ReplicatedStore, key: SigningKey) -> str:
    """Return why the cluster could not log in to its Vault with a key, or ""."""
    view = store.view()
    if not VAULT_ADDRESS.is_set(get_swarm_labels(view)):
        return ""
    token = await issue_token(store, _PROBE_REQUEST, key)
    try:
        settings = load_vault_settings(view)
        async with create_client(settings) as client:
            for role in _list_roles(view, settings):
                try:
                    await client.login_jwt(settings.auth_path, role, token)
                except VaultRefused as error:
                    if is_unknown_key(error):
                        return f"Vault does not trust it: {UNKNOWN_KEY_HINT}"
    except InvalidSpec as error:
        return error.reason
    except VaultUnavailable:
        return "Vault is sealed or unreachable, and cannot confirm that it trusts the key"
    return ""


def _list_roles(view: View, settings: VaultSettings) -> list[str]:
    """Return the roles to try. Vault skips signature verification for an unknown role."""
    roles = set()
    for secret in view.secrets.scan():
        with suppress(InvalidSpec):
            if (source := parse_source(secret.spec)) and source.role:
                roles.add(source.role)
    return [settings.sync_role, settings.role, *sorted(roles)[:_MAX_SECRET_ROLES]]
