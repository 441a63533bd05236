"""Pass the label `skep.expires` on to the next version of a secret or config."""

from __future__ import annotations

from collections.abc import Mapping

from skep.api.labels.table.secrets import EXPIRES


def has_date(labels: Mapping[str, str]) -> bool:
    """Return whether the label is a date, and therefore describes only one version."""
    return bool(EXPIRES.read(labels).date_ns)


def inherit_labels(current: Mapping[str, str], own: Mapping[str, str]) -> dict[str, str]:
    """Return the current version's labels for its successor, whose labels so far are `own`.

    A duration applies to every version, but a date stays with the version that it was given for.
    """
    labels = dict(current)
    if has_date(current):
        del labels[EXPIRES.name]
    return {**labels, EXPIRES.name: own[EXPIRES.name]} if has_date(own) else labels
