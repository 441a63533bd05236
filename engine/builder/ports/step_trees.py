"""The writable trees of build steps, and the layers that they become."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from pathlib import Path
from typing import Protocol

from engine.builder.ports.files import NewLayer


@dataclass(frozen=True, slots=True)
class Place:
    """A path in a tree that will be a mount point."""

    path: str
    is_file: bool = False


@dataclass(frozen=True, slots=True)
class Space:
    """A disk's total and free bytes."""

    total_bytes: int
    free_bytes: int


class StepTrees(Protocol):
    """Writable trees over layers. A layer's name is its chain id, or the one given to `finish`."""

    async def begin(
        self, tree_id: str, layers: Sequence[str], places: Sequence[Place] = ()
    ) -> Path:
        """Create and mount an empty writable tree over the layers, base first; return its root.

        All `places` exist in it, but do not become part of the layer.
        Errors:  NotFound (a layer), InvalidArgument (too many layers), Internal, NoSpaceLeft.
        """

    async def begin_layer(self, tree_id: str, layers: Sequence[str]) -> NewLayer:
        """Create a tree over the layers that is written without a mount.

        End it with `finish` or `discard`. Errors: as `begin`.
        """

    async def begin_over(self, tree_id: str, folder: Path) -> Path:
        """Create and mount a writable tree over a directory of the host; return its root."""

    async def finish(self, tree_id: str, layer_id: str) -> None:
        """Turn a tree into a layer by renaming its directory, without a copy."""

    async def discard(self, tree_id: str) -> None:
        """Unmount and delete a tree, if it exists."""

    async def rename_layer(self, layer_id: str, chain_id: str) -> None:
        """Rename a layer to its chain id, which images use; trees over it are not affected.

        The old name is valid until the call returns, the new one from then on.
        """

    def reading(
        self, layers: Sequence[str], view: Path | None = None
    ) -> AbstractAsyncContextManager[list[Path]]:
        """Lend the directories of layers, in their order; no rename or removal affects them.

        With `view`, the layers, base first, are also mounted there; the caller unmounts it.
        Errors:  NotFound, Internal.
        """

    async def space(self) -> Space:
        """Return the size and free space of the disk with the layers."""

    async def layer_usage(self, layer_id: str) -> int:
        """Return the total size of a layer's files."""
