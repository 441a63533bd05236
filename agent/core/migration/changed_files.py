"""Select the files that a container added or changed, from the response of `GET /changes`."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from pathlib import PurePosixPath

from agent.core.migration.inventory import Json

_ADDED, _DELETED = 1, 2


def select_changed_paths(changes: Sequence[Json], mount_points: Collection[str] = ()) -> list[str]:
    """Return the topmost paths that were added or changed and contain no mount.

    Docker reports mount points as added. They are skipped, because copying a mount point would
    overwrite the content of its volume or host directory.
    """
    kinds = {PurePosixPath(change["Path"]): change["Kind"] for change in changes}
    parents = {path.parent for path in kinds}
    excluded_trees = {PurePosixPath(mount_point) for mount_point in mount_points}
    mount_ancestors = {parent for mount_point in excluded_trees for parent in mount_point.parents}
    paths = []
    for path, kind in sorted(kinds.items()):
        if kind == _DELETED or path in mount_ancestors or excluded_trees & {path, *path.parents}:
            continue
        if kind == _ADDED or path not in parents:
            excluded_trees.add(path)
            paths.append(str(path))
    return paths


def select_deleted_paths(changes: Sequence[Json]) -> list[str]:
    """Return the image's paths that the container deleted."""
    return sorted(change["Path"] for change in changes if change["Kind"] == _DELETED)
