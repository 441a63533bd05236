"""Cache values derived from a group of objects, like a service's tasks, until the group changes."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final, TypeAlias

Memo: TypeAlias = dict[str, Any]

_MAX_GROUPS: Final = 50_000  # includes removed groups; beyond this, the cache is cleared


class GroupMemos:
    """Holds one cache (memo) per group of a table. Table versions increase monotonically."""

    __slots__ = ("_changed_versions", "_is_in_use", "_memos", "_start_version")

    def __init__(self) -> None:
        self._is_in_use = False
        self._memos: dict[str, Memo] = {}
        # The version that last changed each group, if it is later than `_start_version`.
        self._changed_versions: dict[str, int] = {}
        self._start_version = 0

    def get(self, group: str, version: int) -> Memo:
        """Return a group's cache, shared by all table versions since the group last changed."""
        self._is_in_use = True
        if version < self._changed_versions.get(group, self._start_version):
            return {}
        return self._memos.setdefault(group, {})

    def invalidate(self, groups: Iterable[str], version: int) -> None:
        """Invalidate the changed groups' caches. `groups` is consumed only if memos are in use."""
        group_count = max(len(self._changed_versions), len(self._memos))
        if not self._is_in_use or group_count > _MAX_GROUPS:
            self._memos, self._changed_versions, self._start_version = {}, {}, version
            return
        for group in set(groups):
            self._changed_versions[group] = version
            self._memos.pop(group, None)
