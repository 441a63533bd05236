"""The inputs and outputs of file operations: trees to read, and layers to write."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path


@dataclass(frozen=True, slots=True)
class FileTree:
    """A file tree to read; paths and links are resolved as if the directory `root` were /.

    `layers` are the directories that `root` shows, top first, if their files are only ever replaced
    and never changed in place (a plain directory is its own layer). Copies then share these files
    by hard links, and their digests are cached. () if this is not guaranteed.
    """

    root: Path
    layers: tuple[Path, ...] = ()


@dataclass(frozen=True, slots=True)
class NewLayer:
    """A layer that is written without a mount, in the form of an overlay's `upper` directory.

    `upper` is initially empty; its parent directory holds the workers' temporary files. `lower`
    is the merged view of the lower layers, None if there are none.
    """

    upper: Path
    lower: Path | None = None
