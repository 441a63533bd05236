"""Extract a tar into a container's directory, with the rules of `docker cp`.

The process is chrooted to the container's rootfs, so no path, symlink or `..` can escape it.
"""

from __future__ import annotations

import errno
import os
import stat

from engine.adapters.unpacking import applier, tar
from engine.adapters.unpacking.source import StreamSource
from engine.adapters.unpacking.tar import TarEntry
from engine.core.id_maps import IdMaps


class OverwriteRefused(tar.TarError):
    """A directory would replace a file, or the reverse."""


def extract(
    source: StreamSource,
    directory: str,
    *,
    no_overwrite_dir_non_dir: bool,
    owner: tuple[int, int] | None,
    ids: IdMaps | None = None,
) -> None:
    """Extract all entries into a directory, which becomes the working directory.

    `no_overwrite_dir_non_dir` forbids replacing a directory with a file, or the reverse. `owner`
    overrides the owners in the tar. With `ids`, owners are IDs inside a user namespace.

    Errors:  TarError, OverwriteRefused, OSError; entries that were already written remain.
    """
    try:
        os.chdir(directory)
    except NotADirectoryError:
        raise tar.TarError("extraction point is not a directory") from None
    layer_applier = applier.LayerApplier(source, has_lower_layers=False, ids=ids)
    for entry in tar.entries(source):
        path = applier.clean_path(entry.name)
        if path == b".":
            continue
        if no_overwrite_dir_non_dir:
            _check_overwrite(path, entry)
        if owner is not None:
            entry.uid, entry.gid = owner
        layer_applier.create_entry(path, entry)
    layer_applier.finish()
    source.drain()


def _check_overwrite(path: bytes, entry: TarEntry) -> None:
    try:
        is_directory = stat.S_ISDIR(os.lstat(path).st_mode)
    except OSError as error:
        if error.errno in {errno.ENOENT, errno.ENOTDIR}:
            return
        raise
    becomes_directory = entry.kind == tar.DIRECTORY
    if is_directory == becomes_directory:
        return
    kinds = ("directory", "non-directory") if is_directory else ("non-directory", "directory")
    name = path[:200].decode(errors="replace")
    raise OverwriteRefused(f'cannot overwrite {kinds[0]} "{name}" with {kinds[1]} "{name}"')
