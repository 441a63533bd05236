"""Intern equal values, such as the statuses of a service's tasks, to save memory."""

from __future__ import annotations

from collections.abc import Hashable
from typing import Generic, TypeVar

T = TypeVar("T")

_MAX_VALUES = 1024


class Interner(Generic[T]):
    """A bounded cache that returns the first value given for a key. It is cleared when full.

    A key may contain the `id()` of an object, provided that the value keeps that object alive.
    """

    def __init__(self) -> None:
        self._values: dict[Hashable, T] = {}

    def get(self, key: Hashable) -> T | None:
        """Return the value for a key, if there is one."""
        return self._values.get(key)

    def intern(self, key: Hashable, value: T) -> T:
        """Return `value`, or an earlier value with the same key."""
        if len(self._values) >= _MAX_VALUES:
            self._values.clear()
        return self._values.setdefault(key, value)
