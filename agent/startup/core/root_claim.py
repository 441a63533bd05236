"""Check that the daemon may claim a directory as its data root or exec root.

The directory must be empty, or contain the daemon's marker file.

A directory without the marker is assumed to belong to another program, whatever its layout. Other
engines also create `containers`, `volumes` and `swarm`, and the daemon would delete every entry in
them that is missing from its database.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable

from skep.api.errors import SkepError

DATA_ROOT_MARKER = "engine.db"
EXEC_ROOT_MARKER = "data-root"
LOCK_FILE = "daemon.lock"

# A failed startup leaves the lock file behind, and new file systems contain lost+found.
_IGNORED_ENTRIES = frozenset({LOCK_FILE, "lost+found"})
_MAX_LISTED_ENTRIES = 6
# With userns-remap, a data root has one subdirectory per UID.GID mapping, such as 100000.100000.
REMAPPED_ROOT_NAME = re.compile(r"[0-9]+\.[0-9]+")
PLUGINS_DIRECTORY = "plugins"
_PLUGIN_SUFFIXES = (".sock", ".spec", ".json")
_DOCKER_DIRECTORY = "docker"


class ForeignDirectory(SkepError):
    """The data root or exec root contains files of another program."""

    def __init__(self, key: str, directory: str, marker: str, entries: Collection[str]) -> None:
        listed = sorted(entries)[:_MAX_LISTED_ENTRIES]
        omitted_count = len(entries) - len(listed)
        listing = ", ".join(listed) + (f" and {omitted_count} more" if omitted_count else "")
        # Only a data root of Skep has both; Docker's has no `layers`.
        has_lost_database = marker == DATA_ROOT_MARKER and {"layers", "volumes"} <= {*entries}
        advice = f". If it was Skep's, an empty file {marker} brings its volumes back"
        super().__init__(
            f"{key}: {directory} is not empty and not Skep's (it has no {marker}); it holds "
            f"{listing}. Nothing was changed there. Choose an empty or new directory as {key}"
            f"{advice if has_lost_database else ''}"
        )


def find_foreign_entries(names: Iterable[str], marker: str) -> list[str]:
    """Return the entries that prevent using a directory; [] if it is empty or has the marker."""
    entries = set(names)
    return [] if marker in entries else sorted(entries - _IGNORED_ENTRIES)


def is_own_plugins_directory(exec_root_name: str, file_names: Iterable[str]) -> bool:
    """Return whether `plugins` in an exec root only holds the files of Skep's plugins.

    A plugin may create its files before the daemon starts. Docker's exec root has the same layout
    until dockerd starts, so it can be recognized only by its directory name.
    """
    is_docker_root = exec_root_name == _DOCKER_DIRECTORY
    return not is_docker_root and all(name.endswith(_PLUGIN_SUFFIXES) for name in file_names)
