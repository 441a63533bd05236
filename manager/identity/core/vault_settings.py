"""Read Vault's settings from the cluster's state."""

from __future__ import annotations

from msgspec.structs import replace

from manager.gateway.core.ca_labels import get_swarm_labels, load_root_cas
from manager.state.core.query import View
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.registry import list_labels
from skep.api.labels.table.vault import VAULT, VAULT_ADDRESS, VAULT_CA
from skep.vault.core.settings import VaultSettings, parse_settings


def load_settings(view: View) -> VaultSettings:
    """Return the settings with the certificates of their CA. Errors: InvalidSpec."""
    settings = parse_settings(get_swarm_labels(view))
    if settings is None:
        raise InvalidSpec(
            f"the cluster has no Vault: set its address with "
            f"`skep cluster label {VAULT_ADDRESS}=URL`"
        )
    return replace(settings, ca_pem=load_root_cas(view, VAULT_CA, settings.ca_name).encode())


def get_settings_inputs(view: View) -> object:
    """Return a value that changes whenever the settings do, and is cheaper to compute."""
    labels = get_swarm_labels(view)
    name = VAULT_CA.read(labels)
    ca = (view.secrets.find(name=name) or view.configs.find(name=name)) if name else None
    return [labels.get(label.name) for label in list_labels(VAULT)], ca and ca.id
