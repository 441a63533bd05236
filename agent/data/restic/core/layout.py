"""What a receipt says about a volume's files beyond what restic records."""

from __future__ import annotations

import re
from typing import Final, NamedTuple

MAX_LISTED_FILES: Final = 100
LAYOUT_TAG: Final = "skep.layout"
SNAPSHOT_TAG: Final = "skep.snapshot"

_UNLISTED: Final = "many"
_FORMAT: Final = re.compile(
    r"(\d{1,18})_(\d{1,18})_(\d{1,18})_(many|[0-9a-f.]{0,2000})_([0-9a-f.-]{0,2000})", re.ASCII
)


class Layout(NamedTuple):
    """The room that a volume's files take, and some of them by the hashes of their paths.

    attribute_count:  the extended attributes, apart from SELinux's and those of symbolic links.
    sparse:           the files with holes; None if there are too many.
    links:            the groups of hard links to other things than regular files.
    """

    disk_bytes: int
    inode_count: int
    attribute_count: int
    sparse: list[str] | None
    links: list[list[str]]

    def to_text(self) -> str:
        """Return the value of the tag."""
        sparse = _UNLISTED if self.sparse is None else ".".join(self.sparse)
        links = ".".join("-".join(group) for group in self.links)
        return f"{self.disk_bytes}_{self.inode_count}_{self.attribute_count}_{sparse}_{links}"

    def is_allocated(self, path_hash: str, size_bytes: int) -> bool:
        """Return whether a file had no holes. Its size betrays a sparse file that was renamed."""
        is_unlisted = self.sparse is not None and path_hash not in self.sparse
        return is_unlisted and size_bytes <= self.disk_bytes


def parse_layout(text: str) -> Layout | None:
    """Read the value of the tag; None if it is missing or invalid."""
    if (match := _FORMAT.fullmatch(text)) is None:
        return None
    sparse = None if match[4] == _UNLISTED else [*filter(None, match[4].split("."))]
    links = [group.split("-") for group in match[5].split(".") if group]
    return Layout(int(match[1]), int(match[2]), int(match[3]), sparse, links)
