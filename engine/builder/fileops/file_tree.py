"""Files of a build: compare the content that a step reads, and copy it into new layers."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from engine.builder.plan.steps import CopyFiles, CopyPart, MakeDirectory
from engine.core.runtime.id_maps import IdMaps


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

    `upper` is initially empty; its parent directory holds the workers' temporary files. `below`
    shows the tree under the layer, None if that is empty.
    """

    upper: Path
    below: Path | None = None


class BuildFiles(Protocol):
    """Reads trees and writes layers; no path or link leads out of them."""

    async def digest(
        self,
        tree: FileTree,
        part: CopyPart,
        exclude: Sequence[str] = (),
        *,
        keeps_parents: bool = False,
        with_owners: bool = False,
    ) -> str:
        """Return a digest of a selection's names, file types, permission bits, links and contents.

        Times do not count; owners count only with `with_owners` (files of another stage).
        Errors:  NoSuchSource, for a path without wildcards.
        """

    async def copy(
        self,
        trees: Sequence[FileTree],
        action: CopyFiles,
        layer: NewLayer,
        ids: IdMaps | None = None,
    ) -> None:
        """Copy the parts into a layer, each from the tree at the same position in `trees`.

        `ids` are the maps of the daemon's user namespace, whose ids the trees and the layer have on
        disk.
        Errors:  NoSuchSource, InvalidArgument (a file where a directory is needed, no such user),
                 NoSpaceLeft; the layer is unusable then.
        """

    async def checksums(self, tree: FileTree) -> dict[str, str]:
        """Return the `sha256:` of each regular file of a tree, by its path."""

    async def read_folder(self, tree: FileTree, folder: str) -> dict[str, bytes]:
        """Return the files in a folder of a tree by name, {} if there is none.

        Errors:  InvalidArgument (too large).
        """

    async def make_directory(
        self, action: MakeDirectory, layer: NewLayer, ids: IdMaps | None = None
    ) -> None:
        """Create a directory and its parents, mode 0755, if missing.

        Errors:  InvalidArgument (the path is no directory, no such user), NoSpaceLeft.
        """
