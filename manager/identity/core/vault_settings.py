"""Read Vault's settings from the cluster's state."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec.structs import replace

from manager.gateway.core.ca_labels import get_swarm_labels, load_root_cas
from manager.state.core.query import View
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.values import parse_label, unquote
from skep.vault.core.settings import ADDRESS, CA, SYNTAX, VaultSettings, parse_settings


def load_settings(view: View) -> VaultSettings:
    """Return the settings with the certificates of their CA. Errors: InvalidSpec."""
    settings = parse_settings(get_swarm_labels(view))
    if settings is None:
        raise InvalidSpec(
            f"the cluster has no Vault: set its address with `skep cluster label {ADDRESS}=URL`"
        )
    return replace(settings, ca_pem=load_root_cas(view, CA, settings.ca_name).encode())


def get_settings_inputs(view: View) -> object:
    """Return a value that changes whenever the settings do, and is cheaper to compute."""
    labels = get_swarm_labels(view)
    name = unquote(labels.get(CA, ""))
    ca = (view.secrets.find(name=name) or view.configs.find(name=name)) if name else None
    return [labels.get(label) for label in SYNTAX], ca and ca.id


def check_vault_labels(view: View, labels: Mapping[str, str]) -> None:
    """Validate the swarm's Vault labels that have changed. Errors: InvalidSpec."""
    stored = get_swarm_labels(view)
    for label, syntax in SYNTAX.items():
        if labels.get(label) != stored.get(label):
            value = parse_label(labels, label, syntax)
            if label == CA:
                load_root_cas(view, CA, value)
