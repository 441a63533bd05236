"""Match networks against the `--filter` options of `docker network ls`."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from skep.api.filters import Filters, has_labels
from skep.api.name_patterns import matches_any
from skep.api.types.networks import Network

KEYS = frozenset({"dangling", "driver", "id", "label", "name", "scope", "type"})


def matches(network: Network, filters: Filters) -> bool:
    """Return whether a network matches the driver, id, name, scope and label filters."""
    return (
        _any_or_empty(network.Driver == driver for driver in filters.get("driver", ()))
        and _matches_patterns(network.Id, filters.get("id", ()))
        and _matches_patterns(network.Name, filters.get("name", ()))
        and _any_or_empty(network.Scope == scope for scope in filters.get("scope", ()))
        and has_labels(network.Labels, filters.get("label", ()))
    )


def _matches_patterns(text: str, patterns: Collection[str]) -> bool:
    return not patterns or matches_any(text, patterns)


def _any_or_empty(results: Iterable[bool]) -> bool:
    """Return whether `results` is empty or contains a true value."""
    outcomes = list(results)
    return not outcomes or any(outcomes)
