"""The swarm's settings for identity tokens: the issuer, key rotation, and Vault."""

from __future__ import annotations

from msgspec.structs import replace

from manager.gateway.core.ca_labels import get_swarm_labels, load_root_cas
from manager.state.core.query import View
from manager.state.objects.cluster import Cluster
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.registry import list_labels
from skep.api.labels.table.cluster import IDENTITY_ISSUER, IDENTITY_KEY_ROTATION
from skep.api.labels.table.vault import VAULT, VAULT_ADDRESS, VAULT_CA
from skep.vault.core.settings import VaultSettings, parse_settings


def get_issuer(cluster: Cluster) -> str:
    """Return the `iss` (issuer) claim of the cluster's tokens."""
    return get_issuer_url(cluster) or f"urn:skep:{cluster.id}"


def get_issuer_url(cluster: Cluster) -> str:
    """Return the configured issuer URL, or ""."""
    return IDENTITY_ISSUER.read(cluster.spec.Labels).rstrip("/")


def get_rotation_ns(cluster: Cluster) -> int | None:
    """Return the key rotation interval; None if keys are only rotated manually."""
    return IDENTITY_KEY_ROTATION.read(cluster.spec.Labels)


def is_configured(cluster: Cluster) -> bool:
    """Return whether an issuer URL or a Vault address is set.

    In that case a verifier may fetch the public keys before the first token is issued.
    """
    return any(label.is_set(cluster.spec.Labels) for label in (IDENTITY_ISSUER, VAULT_ADDRESS))


def load_vault_settings(view: View) -> VaultSettings:
    """Return the Vault settings, with the CA certificates loaded. Errors: InvalidSpec."""
    settings = parse_settings(get_swarm_labels(view))
    if settings is None:
        raise InvalidSpec(
            f"the cluster has no Vault: set its address with "
            f"`skep cluster label {VAULT_ADDRESS}=URL`"
        )
    return replace(settings, ca_pem=load_root_cas(view, VAULT_CA, settings.ca_name).encode())


def get_vault_cache_key(view: View) -> object:
    """Return a cache key for the Vault settings, without the cost of loading them."""
    labels = get_swarm_labels(view)
    name = VAULT_CA.read(labels)
    ca = (view.secrets.find(name=name) or view.configs.find(name=name)) if name else None
    return [labels.get(label.name) for label in list_labels(VAULT)], ca and ca.id
