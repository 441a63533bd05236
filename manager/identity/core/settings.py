"""The swarm's `skep.identity.*` labels: the issuer of tokens, and the schedule of keys."""

from __future__ import annotations

from manager.state.objects.cluster import Cluster
from skep.api.labels.table.cluster import IDENTITY_ISSUER, IDENTITY_KEY_ROTATION
from skep.api.labels.table.vault import VAULT_ADDRESS


def get_issuer(cluster: Cluster) -> str:
    """Return the `iss` of the cluster's tokens."""
    return get_issuer_url(cluster) or f"urn:skep:{cluster.id}"


def get_issuer_url(cluster: Cluster) -> str:
    """Return the URL that the label names, or ""."""
    return IDENTITY_ISSUER.read(cluster.spec.Labels).rstrip("/")


def get_rotation_ns(cluster: Cluster) -> int | None:
    """Return how long a key signs; None if keys are rotated only by command."""
    return IDENTITY_KEY_ROTATION.read(cluster.spec.Labels)


def is_configured(cluster: Cluster) -> bool:
    """Return whether an outside party may fetch the keys before the first token exists."""
    return any(label.is_set(cluster.spec.Labels) for label in (IDENTITY_ISSUER, VAULT_ADDRESS))
