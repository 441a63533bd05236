"""All rows of the table of labels, by name."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from skep.api.labels.row import Label, Topic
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

_WITH_CHOSEN_NAME: Final = [row for row in LABELS.values() if row.prefix != row.name]


def find_label(key: str) -> Label[Any] | None:
    """Return a label's row, matching by prefix for labels with a user-defined suffix."""
    return LABELS.get(key) or next((r for r in _WITH_CHOSEN_NAME if key.startswith(r.prefix)), None)


def list_labels(topic: Topic) -> list[Label[Any]]:
    """Return the rows of a feature."""
    return [row for row in LABELS.values() if row.topic == topic]
