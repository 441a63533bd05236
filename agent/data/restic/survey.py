"""Walk the volume in the working directory, and print a `Survey` as JSON. Runs in a sandbox.

survey [--punch-holes]
"""

from __future__ import annotations

import json
import os
import stat
import sys
from collections.abc import Iterator
from contextlib import suppress
from typing import Final, TypedDict

from skep.process import linux

PUNCH_HOLES: Final = "--punch-holes"

_MAX_PATHS: Final = 4
_BLOCK_BYTES: Final = 64 << 10
_MIN_SPARSE_BYTES: Final = 1 << 20
_ZEROS: Final = bytes(_BLOCK_BYTES)


class Survey(TypedDict):
    """The numbers of regular files and of all entries, and the first few paths with each oddity.

    raw_links:         symbolic links whose target is not UTF-8.
    replaced_links:    symbolic links whose target has U+FFFD, which restic writes for such bytes.
    raw_attributes:    files with an extended attribute whose name is not UTF-8.
    """

    file_count: int
    entry_count: int
    raw_links: list[str]
    replaced_links: list[str]
    raw_attributes: list[str]


def survey_tree(root: str, *, punches_holes: bool = False) -> Survey:
    """Inspect every file below `root`, which may change meanwhile."""
    survey = Survey(file_count=0, entry_count=0, raw_links=[], replaced_links=[], raw_attributes=[])

    def note(paths: list[str], path: str) -> None:
        if len(paths) < _MAX_PATHS:
            paths.append(os.fsencode(os.path.relpath(path, root)).decode(errors="backslashreplace"))

    for entry in _walk(root):
        survey["entry_count"] += 1
        attributes = []
        with suppress(OSError):  # restic reports a file that it cannot read
            attributes = os.listxattr(entry.path, follow_symlinks=False)
            if not all(map(_is_utf8, attributes)):
                note(survey["raw_attributes"], entry.path)
            if entry.is_symlink():
                if not _is_utf8(target := os.readlink(entry.path)):
                    note(survey["raw_links"], entry.path)
                elif "\N{REPLACEMENT CHARACTER}" in target:
                    note(survey["replaced_links"], entry.path)
        if entry.is_file(follow_symlinks=False):
            survey["file_count"] += 1
            # A write would clear a file's capabilities.
            if punches_holes and "security.capability" not in attributes:
                _punch_holes(entry.path, entry.stat(follow_symlinks=False))
    return survey


def _walk(root: str) -> Iterator[os.DirEntry[str]]:
    directories = [root]
    while directories:
        with suppress(OSError), os.scandir(directories.pop()) as entries:
            for entry in entries:
                if entry.is_dir(follow_symlinks=False):
                    directories.append(entry.path)
                yield entry


def _is_utf8(name: str) -> bool:
    return name.isascii() or not any("\udc80" <= char <= "\udcff" for char in name)


def _punch_holes(path: str, status: os.stat_result) -> None:
    """Free the blocks of zeros, which restic 0.14 writes in place of holes."""
    if status.st_size < _MIN_SPARSE_BYTES or status.st_mode & (stat.S_ISUID | stat.S_ISGID):
        return
    with open(path, "r+b") as file, suppress(OSError):  # a file system without holes
        start = 0
        for offset in range(0, status.st_size + _BLOCK_BYTES, _BLOCK_BYTES):
            if file.read(_BLOCK_BYTES) != _ZEROS:
                if start < offset:
                    linux.punch_hole(file.fileno(), start, offset - start)
                start = offset + _BLOCK_BYTES
    os.utime(path, ns=(status.st_atime_ns, status.st_mtime_ns))


if __name__ == "__main__":
    json.dump(survey_tree(".", punches_holes=PUNCH_HOLES in sys.argv), sys.stdout)
