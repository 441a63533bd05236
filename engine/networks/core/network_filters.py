"""Match networks against the `--filter` options of `docker network ls`."""

from __future__ import annotations

from collections.abc import Collection

from skep.api.filters import Filters, has_labels
from skep.api.name_patterns import matches_any
from skep.api.types.networks import Network

KEYS = frozenset({"dangling", "driver", "id", "label", "name", "scope", "type"})


def matches(network: Network, filters: Filters) -> bool:
    """Return whether a network matches the driver, id, name, scope and label filters."""
    drivers, scopes = filters.get("driver", ()), filters.get("scope", ())
    return (
        (not drivers or network.Driver in drivers)
        and _matches_patterns(network.Id, filters.get("id", ()))
        and _matches_patterns(network.Name, filters.get("name", ()))
        and (not scopes or network.Scope in scopes)
        and has_labels(network.Labels, filters.get("label", ()))
    )


def _matches_patterns(text: str, patterns: Collection[str]) -> bool:
    return not patterns or matches_any(text, patterns)
