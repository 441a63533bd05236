"""Check that the daemon may use a directory: it is empty, or marked by an earlier daemon.

An unmarked directory belongs to another program, whatever its layout: other engines also have
`containers`, `volumes` and `swarm`, and the daemon would delete every entry that is missing from
its records.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable

from api.errors import SkepError

DATA_MARK = "engine.db"
EXEC_MARK = "data-root"
LOCK = "daemon.lock"

# A refused start leaves only a lock; new file systems have lost+found.
_HARMLESS = frozenset({LOCK, "lost+found"})
_MAX_LISTED = 6
# With userns-remap, a data root has one directory per mapping: 100000.100000.
REMAPPED_ROOT_NAME = re.compile(r"[0-9]+\.[0-9]+")


class ForeignDirectory(SkepError):
    """The daemon's directory has files of another program."""

    def __init__(self, key: str, directory: str, mark: str, entries: Collection[str]) -> None:
        listed = sorted(entries)[:_MAX_LISTED]
        more = len(entries) - len(listed)
        listing = ", ".join(listed) + (f" and {more} more" if more else "")
        super().__init__(
            f"{key}: {directory} is not empty and not Skep's (it has no {mark}); it holds "
            f"{listing}. Nothing was changed there. Choose an empty or new directory as {key}"
        )


def find_foreign_entries(names: Iterable[str], mark: str) -> list[str]:
    """Return the entries that forbid using a directory; [] if it is marked or empty."""
    entries = set(names)
    return [] if mark in entries else sorted(entries - _HARMLESS)
