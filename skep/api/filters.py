"""Parse and apply the `filters` query parameter (`--filter`) of list, prune and event requests."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from typing import Any

import msgspec

from skep.api.behavior_changes.v0_3 import PRUNE_EXCLUSIONS
from skep.api.compatibility import CompatibilityLevel
from skep.api.errors import InvalidArgument

_TRUE_VALUES = frozenset({"1", "true", "True"})
_FALSE_VALUES = frozenset({"0", "false", "False"})


class InvalidFilter(InvalidArgument):
    """The operation does not support this filter, or the filter does not accept this value."""

    def __init__(self, text: str) -> None:
        super().__init__(f"invalid filter '{text}'")


class Filters(Mapping[str, tuple[str, ...]]):
    """Filter values by key. The values of a key keep their order, without duplicates."""

    __slots__ = ("_disabled", "_values")

    def __init__(
        self,
        values: Mapping[str, Collection[str]] | None = None,
        disabled: Collection[tuple[str, str]] = (),
    ) -> None:
        """Create filters. `disabled` lists the (key, value) pairs that the client set to false."""
        self._values = {
            key: tuple(dict.fromkeys(key_values)) for key, key_values in (values or {}).items()
        }
        self._disabled = frozenset(disabled)

    def __getitem__(self, key: str) -> tuple[str, ...]:
        return self._values[key]

    def __iter__(self) -> Iterator[str]:
        return iter(self._values)

    def __len__(self) -> int:
        return len(self._values)

    def __repr__(self) -> str:
        return f"Filters({self._values!r})"

    def check(self, accepted: Collection[str]) -> None:
        """Reject unknown keys. Errors: InvalidFilter, naming the first such key."""
        for key in self._values:
            if key not in accepted:
                raise InvalidFilter(key)

    def flag(self, key: str) -> bool | None:
        """Return the value of a boolean filter; None if it is absent. Errors: InvalidFilter."""
        values = frozenset(self._values.get(key, ()))
        if not values:
            return None
        enabled = {value for value in values if (key, value) not in self._disabled}
        if bool(enabled & _TRUE_VALUES) != bool(enabled & _FALSE_VALUES):
            return bool(enabled & _TRUE_VALUES)
        raise InvalidFilter(f"{key}=[{' '.join(sorted(values))}]")


def parse_filters(text: str) -> Filters:
    """Parse the filters of a query string: `{"k": {"v": true}}` or the older `{"k": ["v"]}`.

    One object may mix both forms. As in Docker, a value mapped to false still applies, so it can
    never widen a prune; only `Filters.flag` ignores it. "" means no filters.
    Errors:  InvalidArgument for any other text.
    """
    if not text:
        return Filters()
    try:
        decoded = msgspec.json.decode(text)
    except (msgspec.DecodeError, RecursionError, UnicodeError) as error:
        raise InvalidArgument(f"invalid filter: {error}") from error
    if decoded is None:
        return Filters()
    if not isinstance(decoded, dict):
        raise InvalidArgument("invalid filter: expected an object of lists")
    flags = {key: _parse_values(key, values) for key, values in decoded.items()}
    disabled = [(key, value) for key in flags for value, is_on in flags[key].items() if not is_on]
    return Filters(flags, disabled)


def has_labels(labels: Mapping[str, str], selectors: Collection[str]) -> bool:
    """Return whether the labels match all selectors, each "key" or "key=value"."""
    parts = (text.partition("=") for text in selectors)
    return all(
        key in labels and (not equals or labels[key] == value) for key, equals, value in parts
    )


class _AnyExclusionFilters(Filters):
    """Filters in which each value of `label!` excludes objects on its own."""

    __slots__ = ()


def to_prune_filters(filters: Filters, level: CompatibilityLevel) -> Filters:
    """Return prune filters that follow the `label!` semantics of the given compatibility level."""
    if not PRUNE_EXCLUSIONS.is_disabled_at(level):
        return filters
    return _AnyExclusionFilters(filters, filters._disabled)  # noqa: SLF001 - same module


def passes_label_filters(labels: Mapping[str, str], filters: Mapping[str, Collection[str]]) -> bool:
    """Return whether the labels match every `label` filter and are not excluded by `label!`."""
    if isinstance(filters, _AnyExclusionFilters):
        is_excluded = any(has_labels(labels, [text]) for text in filters.get("label!", ()))
    else:
        is_excluded = "label!" in filters and has_labels(labels, filters["label!"])
    return has_labels(labels, filters.get("label", ())) and not is_excluded


def _parse_values(key: str, values: Any) -> dict[str, bool]:
    match values:
        case None:
            return {}
        case list() if all(isinstance(value, str | None) for value in values):
            return {value or "": True for value in values}
        case dict() if all(isinstance(flag, bool | None) for flag in values.values()):
            return {value: bool(flag) for value, flag in values.items()}
        case _:
            raise InvalidArgument(f"invalid filter: '{key}' must be a list of strings")
