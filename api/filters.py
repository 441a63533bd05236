"""The `filters` argument of lists, prunes and events."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from typing import Any

import msgspec

from api.errors import InvalidArgument

_TRUE = frozenset({"1", "true", "True"})
_FALSE = frozenset({"0", "false", "False"})


class InvalidFilter(InvalidArgument):
    """The operation does not have this filter, or the filter does not accept this value."""

    def __init__(self, text: str) -> None:
        super().__init__(f"invalid filter '{text}'")


class Filters(Mapping[str, tuple[str, ...]]):
    """Values by key, without missing keys. Values keep their order, without duplicates."""

    __slots__ = ("_disabled", "_values")

    def __init__(
        self,
        values: Mapping[str, Collection[str]] | None = None,
        disabled: Collection[tuple[str, str]] = (),
    ) -> None:
        """Create filters. `disabled` are the keys and values that a client marked as false."""
        self._values = {key: tuple(dict.fromkeys(found)) for key, found in (values or {}).items()}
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
        """Refuse unknown keys. Errors: InvalidFilter with the first one."""
        for key in self._values:
            if key not in accepted:
                raise InvalidFilter(key)

    def flag(self, key: str) -> bool | None:
        """Return a boolean filter; None if it is missing. Errors: InvalidFilter."""
        values = frozenset(self._values.get(key, ()))
        if not values:
            return None
        enabled = {value for value in values if (key, value) not in self._disabled}
        if bool(enabled & _TRUE) != bool(enabled & _FALSE):
            return bool(enabled & _TRUE)
        raise InvalidFilter(f"{key}=[{' '.join(sorted(values))}]")


def parse_filters(text: str) -> Filters:
    """Parse the filters of a query string: `{"k": {"v": true}}` or the older `{"k": ["v"]}`.

    One object may mix both forms. As in Docker, a value that is marked as false still filters, so
    that a prune never selects more because of it; only `flag` ignores it. "" means no filters.
    Errors:  InvalidArgument for other JSON, or none.
    """
    if not text:
        return Filters()
    try:
        decoded = msgspec.json.decode(text)
    except (msgspec.DecodeError, RecursionError, UnicodeError) as error:
        msg = f"invalid filter: {error}"
        raise InvalidArgument(msg) from error
    if decoded is None:
        return Filters()
    if not isinstance(decoded, dict):
        msg = "invalid filter: expected an object of lists"
        raise InvalidArgument(msg)
    marks = {key: _marks(key, values) for key, values in decoded.items()}
    disabled = [(key, value) for key in marks for value, is_on in marks[key].items() if not is_on]
    return Filters(marks, disabled)


def has_labels(labels: Mapping[str, str], wanted: Collection[str]) -> bool:
    """Return whether all wanted labels exist, each given as "key" or "key=value"."""
    parts = (text.partition("=") for text in wanted)
    return all(
        key in labels and (not equals or labels[key] == value) for key, equals, value in parts
    )


def passes_label_filters(labels: Mapping[str, str], wanted: Mapping[str, Collection[str]]) -> bool:
    """Return whether an object has all labels of `label`, and not all labels of `label!`."""
    return has_labels(labels, wanted.get("label", ())) and not (
        "label!" in wanted and has_labels(labels, wanted["label!"])
    )


def _marks(key: str, values: Any) -> dict[str, bool]:
    match values:
        case None:
            return {}
        case list() if all(isinstance(value, str | None) for value in values):
            return {value or "": True for value in values}
        case dict() if all(isinstance(mark, bool | None) for mark in values.values()):
            return {value: bool(mark) for value, mark in values.items()}
        case _:
            msg = f"invalid filter: '{key}' must be a list of strings"
            raise InvalidArgument(msg)
