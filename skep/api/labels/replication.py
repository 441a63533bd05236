"""Recognize a replication group by its labels."""

from __future__ import annotations

from skep.api.labels.row import Labels
from skep.api.labels.table.replication import REPLICATION_PRIMARY
from skep.api.labels.table.services import STATEFUL


def has_role_probe(labels: Labels) -> bool:
    """Return whether the labels of a service or task make it a group, or a member of one.

    A one-off task lacks the label `skep.stateful`, so it is never a member.
    """
    return (
        REPLICATION_PRIMARY.name in labels
        and STATEFUL.read(labels)
        and REPLICATION_PRIMARY.read(labels) is not None
    )
