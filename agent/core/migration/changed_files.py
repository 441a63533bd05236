"""Choose the files that a container wrote itself, from the answer of `GET /changes`."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from pathlib import PurePosixPath

from agent.core.migration.inventory import Json

_ADDED, _DELETED = 1, 2


def own_paths(changes: Sequence[Json], mount_points: Collection[str] = ()) -> list[str]:
    """Return the topmost paths that were added or changed and contain no mount.

    Mount points count as added, and a copy of one would rewrite the volume or the host's folder.
    """
    kinds = {PurePosixPath(each["Path"]): each["Kind"] for each in changes}
    parents = {path.parent for path in kinds}
    covered = {PurePosixPath(each) for each in mount_points}
    above_mounts = {parent for each in covered for parent in each.parents}
    found = []
    for path, kind in sorted(kinds.items()):
        if kind == _DELETED or path in above_mounts or covered & {path, *path.parents}:
            continue
        if kind == _ADDED or path not in parents:
            covered.add(path)
            found.append(str(path))
    return found


def deleted_paths(changes: Sequence[Json]) -> list[str]:
    """Return the image's paths that the container deleted."""
    return sorted(each["Path"] for each in changes if each["Kind"] == _DELETED)
