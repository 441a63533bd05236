"""The inputs and outputs of file operations: trees to read, and layers to write."""

from __future__ import annotations

from pathlib import Path

from msgspec import Struct


class FileTree(Struct, frozen=True):
    """A file tree to read; paths and links are resolved as if the directory `root` were /.

    `layers` are the directories that make up `root`, topmost first; a plain directory is its own
    single layer. Set `layers` only if files are always replaced and never modified in place. Copies
    can then hard-link the files, and their hashes can be cached.
    """

    root: Path
    layers: tuple[Path, ...] = ()


class NewLayer(Struct, frozen=True):
    """A layer that is written directly to an overlayfs upper directory, without a mount.

    `upper` is initially empty; its parent directory holds the workers' temporary files. `lower`
    is the merged view of the lower layers, None if there are none.
    """

    upper: Path
    lower: Path | None = None
