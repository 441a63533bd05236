"""Walk the volume in the working directory, and print a `Survey` as JSON. Runs in a sandbox."""

from __future__ import annotations

import json
import os
import stat
import sys
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import asdict, dataclass, field
from hashlib import blake2s
from typing import Final

from agent.data.copy.core.listing import has_holes
from agent.data.restic.core.layout import MAX_LISTED_FILES, Layout

_MAX_PATHS: Final = 4


@dataclass(slots=True)
class Survey:
    """The numbers of regular files and of all entries, and the first few paths with each oddity.

    raw_links:         symbolic links whose target is not UTF-8.
    replaced_links:    symbolic links whose target has U+FFFD, which restic writes for such bytes.
    raw_attributes:    files with an extended attribute whose name is not UTF-8.
    link_attributes:   symbolic links with extended attributes.
    unlisted_links:    hard links for which `links` has no room.
    The other fields make up the layout.
    """

    file_count: int = 0
    entry_count: int = 0
    raw_links: list[str] = field(default_factory=list)
    replaced_links: list[str] = field(default_factory=list)
    raw_attributes: list[str] = field(default_factory=list)
    link_attributes: list[str] = field(default_factory=list)
    unlisted_links: list[str] = field(default_factory=list)
    disk_bytes: float = 0
    inode_count: float = 0
    attribute_count: int = 0
    sparse: list[str] = field(default_factory=list)
    links: dict[str, list[str]] = field(default_factory=dict)

    @property
    def layout(self) -> Layout:
        """The part that a receipt keeps."""
        sparse = self.sparse if len(self.sparse) <= MAX_LISTED_FILES else None
        counts = round(self.disk_bytes), round(self.inode_count), self.attribute_count
        return Layout(*counts, sparse, [*self.links.values()])


def survey_tree() -> Survey:
    """Inspect every file, which may change meanwhile."""
    survey = Survey()
    for entry in walk_tree():
        survey.entry_count += 1
        survey.file_count += entry.is_file(follow_symlinks=False)
        with suppress(OSError):  # restic reports a file that it cannot read
            if not stat.S_ISSOCK((status := entry.stat(follow_symlinks=False)).st_mode):
                _add_to_layout(survey, entry.path, status)
                _inspect_names(survey, entry)
    return survey


def walk_tree() -> Iterator[os.DirEntry[str]]:
    """Yield the readable entries below the working directory."""
    directories = ["."]
    while directories:
        with suppress(OSError), os.scandir(directories.pop()) as entries:
            for entry in entries:
                if entry.is_dir(follow_symlinks=False):
                    directories.append(entry.path)
                yield entry


def hash_path(path: str) -> str:
    """Return the name that a layout has for a path of `walk_tree`."""
    return blake2s(os.fsencode(path), digest_size=5).hexdigest()


def _add_to_layout(survey: Survey, path: str, status: os.stat_result) -> None:
    name_count = 1 if stat.S_ISDIR(status.st_mode) else max(status.st_nlink, 1)
    survey.inode_count += 1 / name_count
    if stat.S_ISREG(status.st_mode):
        is_sparse = has_holes(status.st_size, disk_bytes := status.st_blocks * 512)
        survey.disk_bytes += (disk_bytes if is_sparse else status.st_size) / name_count
        if is_sparse and len(survey.sparse) <= MAX_LISTED_FILES:
            survey.sparse.append(hash_path(path))
    elif name_count > 1:
        if sum(map(len, survey.links.values())) < MAX_LISTED_FILES:
            survey.links.setdefault(str(status.st_ino), []).append(hash_path(path))
        else:
            _note(survey.unlisted_links, path)


def _inspect_names(survey: Survey, entry: os.DirEntry[str]) -> None:
    if entry.is_symlink():
        if not _is_utf8(target := os.readlink(entry.path)):
            _note(survey.raw_links, entry.path)
        elif "\N{REPLACEMENT CHARACTER}" in target:
            _note(survey.replaced_links, entry.path)
    attributes = set(os.listxattr(entry.path, follow_symlinks=False)) - {"security.selinux"}
    if not all(map(_is_utf8, attributes)):
        _note(survey.raw_attributes, entry.path)
    if not entry.is_symlink():
        survey.attribute_count += len(attributes)
    elif attributes:
        _note(survey.link_attributes, entry.path)


def _note(paths: list[str], path: str) -> None:
    if len(paths) < _MAX_PATHS:
        paths.append(os.fsencode(path.removeprefix("./")).decode(errors="backslashreplace"))


def _is_utf8(name: str) -> bool:
    return name.isascii() or not any("\udc80" <= char <= "\udcff" for char in name)


def print_survey() -> None:
    """Write the survey to stdout."""
    json.dump(asdict(survey_tree()), sys.stdout)


if __name__ == "__main__":
    print_survey()
