"""Filters shared by all lists of named objects."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping

from skep.api.filters import Filters


class NameFilters:
    """The common filters: `id` and `name` by prefix, `names` exactly, `label` by key[=value].

    Multiple values of a filter are ORed, except for labels, which are ANDed.
    """

    def __init__(self, filters: Filters, extra_filters: Collection[str] = ()) -> None:
        """Parse the filters.

        Errors:  InvalidFilter for a name that is neither common nor in `extra_filters`.
        """
        filters.check({"id", "name", "names", "label", *extra_filters})
        self._ids = filters.get("id", ())
        self._prefixes = filters.get("name", ())
        self._names = frozenset(filters.get("names", ()))
        self._labels = parse_label_filters(filters.get("label", ()))

    def matches(self, object_id: str, name: str, labels: Mapping[str, str]) -> bool:
        """Return whether an object matches."""
        return (
            has_prefix(object_id, self._ids)
            and has_prefix(name, self._prefixes)
            and (not self._names or name in self._names)
            and has_labels(labels, self._labels)
        )


def has_prefix(text: str, prefixes: tuple[str, ...]) -> bool:
    """Return whether `text` starts with any of the prefixes; True if there are none."""
    return not prefixes or text.startswith(prefixes)


def parse_label_filters(expressions: Iterable[str]) -> dict[str, str]:
    """Parse `key` and `key=value` filters into a map, in which "" matches any value."""
    return {
        key: value for key, _, value in (expression.partition("=") for expression in expressions)
    }


def has_labels(labels: Mapping[str, str], required: Mapping[str, str]) -> bool:
    """Return whether all required labels are present; an empty value matches any value."""
    return all(
        key in labels and (not value or labels[key] == value) for key, value in required.items()
    )
