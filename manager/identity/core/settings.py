"""The swarm's `skep.identity.*` labels: the issuer of tokens, and the schedule of keys."""

from __future__ import annotations

import re
from collections.abc import Mapping
from contextlib import suppress
from typing import Final

from manager.state.objects.cluster import Cluster
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.values import LabelSyntax, label_error, parse_duration, parse_label, unquote
from skep.process.times import DAY_NS
from skep.vault.core.settings import ADDRESS

ISSUER: Final = "skep.identity.issuer"
KEY_ROTATION: Final = "skep.identity.key-rotation"

_DEFAULT_ROTATION_NS: Final = 30 * DAY_NS
_ISSUER_SYNTAX: Final = LabelSyntax(
    re.compile(r"https?://[A-Za-z0-9._:\[\]-]{1,260}(?:/[A-Za-z0-9._~/-]{0,200})?"),
    "write the URL under which the keys are published, as https://HOST/PATH",
)


def get_issuer(cluster: Cluster) -> str:
    """Return the `iss` of the cluster's tokens."""
    return get_issuer_url(cluster) or f"urn:skep:{cluster.id}"


def get_issuer_url(cluster: Cluster) -> str:
    """Return the URL that the label names, or ""."""
    with suppress(InvalidSpec):  # an older release stored any value
        return parse_label(cluster.spec.Labels, ISSUER, _ISSUER_SYNTAX).rstrip("/")
    return ""


def get_rotation_ns(cluster: Cluster) -> int | None:
    """Return how long a key signs; None if keys are rotated only by command."""
    with suppress(InvalidSpec):
        return _parse_rotation(cluster.spec.Labels)
    return _DEFAULT_ROTATION_NS


def is_configured(cluster: Cluster) -> bool:
    """Return whether an outside party may fetch the keys before the first token exists."""
    return any(cluster.spec.Labels.get(label) for label in (ISSUER, ADDRESS))


def check_identity_labels(labels: Mapping[str, str], stored: Mapping[str, str]) -> None:
    """Validate the swarm's identity labels that have changed. Errors: InvalidSpec."""
    changed = {key: value for key, value in labels.items() if stored.get(key) != value}
    parse_label(changed, ISSUER, _ISSUER_SYNTAX)
    _parse_rotation(changed)


def _parse_rotation(labels: Mapping[str, str]) -> int | None:
    text = unquote(labels.get(KEY_ROTATION, ""))
    if text.lower() in ("off", "never"):
        return None
    rotation_ns = parse_duration(text[:100]) if text else _DEFAULT_ROTATION_NS
    if rotation_ns is None or rotation_ns < DAY_NS:
        raise label_error(KEY_ROTATION, "write off, or a duration of at least 1d, such as 90d")
    return rotation_ns
