"""The registry of all label definitions, by name."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Any, Final

from skep.api.labels.row import Label, LabelScope, Topic
from skep.api.labels.table import (
    api_port,
    autoscale,
    backups,
    cluster,
    databases,
    http,
    http_options,
    listeners,
    networks,
    notifications,
    privileges,
    replication,
    rollout_checks,
    rollout_requests,
    rollouts,
    secrets,
    services,
    standby_copies,
    vault,
    wireguard,
)

LABELS: Final[Mapping[str, Label[Any]]] = {
    row.name: row
    for module in (
        http,
        http_options,
        listeners,
        rollouts,
        rollout_requests,
        rollout_checks,
        notifications,
        autoscale,
        services,
        databases,
        backups,
        standby_copies,
        replication,
        networks,
        wireguard,
        privileges,
        secrets,
        vault,
        api_port,
        cluster,
    )
    for row in vars(module).values()
    if isinstance(row, Label)
}
"""All label definitions, in source order."""

GROUPS: Final = frozenset(name.split(".")[1] for name in LABELS)
"""The label groups: the name components that can follow `skep.`."""

_MAX_GUESSES: Final = 3
_LABELS_WITH_SUFFIX: Final = [row for row in LABELS.values() if row.prefix != row.name]


def find_label(key: str) -> Label[Any] | None:
    """Return a label's definition, matching by prefix for labels with a user-defined suffix."""
    return LABELS.get(key) or next(
        (r for r in _LABELS_WITH_SUFFIX if key.startswith(r.prefix)), None
    )


def list_labels(topic: Topic) -> list[Label[Any]]:
    """Return the label definitions of a topic."""
    return [row for row in LABELS.values() if row.topic == topic]


def guess_labels(key: str, value: str, scopes: Collection[LabelScope]) -> list[str]:
    """Return "did you mean" suggestions for an unknown label, each as `NAME` or `NAME=VALUE`.

    The key's last component is matched against rollout strategies, the last components of known
    labels, and `cron`. For a bare group name, suggest its first label, which enables the feature.
    """
    last_component = key.lower().rpartition(".")[2].replace("_", "-")
    candidates = [
        row for row in LABELS.values() if {*row.scopes} & {*scopes} and not row.is_internal
    ]
    strategy = rollouts.ROLLOUT_STRATEGY
    if strategy in candidates and last_component in strategy.type.words:
        return [f"{strategy}={last_component}"]
    if names := [row.name for row in candidates if row.name.endswith(f".{last_component}")]:
        return names[:_MAX_GUESSES]
    for row in candidates:
        if row.name.startswith(f"{key}.") or last_component == row.type.kind == "cron":
            return [f"{row}={value}" if value in row.type.words else row.name]
    return []
