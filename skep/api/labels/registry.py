"""All rows of the table of labels, by name."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Any, Final

from skep.api.labels.row import Label, LabelScope, Topic
from skep.api.labels.table import (
    autoscale,
    cluster,
    http,
    networks,
    privileges,
    rollouts,
    secrets,
    services,
    vault,
)

LABELS: Final[Mapping[str, Label[Any]]] = {
    row.name: row
    for module in (
        http,
        rollouts,
        autoscale,
        services,
        networks,
        privileges,
        secrets,
        vault,
        cluster,
    )
    for row in vars(module).values()
    if isinstance(row, Label)
}
"""The rows, in the order of their definitions."""

GROUPS: Final = frozenset(name.split(".")[1] for name in LABELS)
"""The words that can follow `skep.`."""

_MAX_GUESSES: Final = 3
_WITH_CHOSEN_NAME: Final = [row for row in LABELS.values() if row.prefix != row.name]


def find_label(key: str) -> Label[Any] | None:
    """Return a label's row, matching by prefix for labels with a user-defined suffix."""
    return LABELS.get(key) or next((r for r in _WITH_CHOSEN_NAME if key.startswith(r.prefix)), None)


def list_labels(topic: Topic) -> list[Label[Any]]:
    """Return the rows of a feature."""
    return [row for row in LABELS.values() if row.topic == topic]


def guess_labels(key: str, value: str, scopes: Collection[LabelScope]) -> list[str]:
    """Return what an unknown label may stand for, each as `NAME` or `NAME=VALUE`.

    Its last word may be a strategy, the last word of labels, or `cron`.
    The name of a group stands for the group's first row, which turns the feature on.
    """
    word = key.lower().rpartition(".")[2].replace("_", "-")
    rows = [row for row in LABELS.values() if {*row.scopes} & {*scopes} and not row.is_internal]
    strategy = rollouts.ROLLOUT_STRATEGY
    if strategy in rows and word in strategy.type.words:
        return [f"{strategy}={word}"]
    if names := [row.name for row in rows if row.name.endswith(f".{word}")]:
        return names[:_MAX_GUESSES]
    for row in rows:
        if row.name.startswith(f"{key}.") or word == row.type.kind == "cron":
            return [f"{row}={value}" if value in row.type.words else row.name]
    return []
