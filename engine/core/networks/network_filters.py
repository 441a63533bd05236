"""Filters of networks for list and prune."""

from __future__ import annotations

from collections.abc import Collection, Iterable

from api.filters import Filters, has_labels
from api.name_patterns import fits_any
from api.types.networks import Network

KEYS = frozenset({"dangling", "driver", "id", "label", "name", "scope", "type"})


def matches(network: Network, wanted: Filters) -> bool:
    """Return whether a network matches driver, label and scope, and patterns of id and name."""
    return (
        _any(network.Driver == each for each in wanted.get("driver", ()))
        and _fits(network.Id, wanted.get("id", ()))
        and _fits(network.Name, wanted.get("name", ()))
        and _any(network.Scope == each for each in wanted.get("scope", ()))
        and has_labels(network.Labels, wanted.get("label", ()))
    )


def _fits(text: str, patterns: Collection[str]) -> bool:
    return not patterns or fits_any(text, patterns)


def _any(results: Iterable[bool]) -> bool:
    """Return whether any test is true, or there are none."""
    found = list(results)
    return not found or any(found)
