"""The content store (blobs), and the snapshotter (unpacked layers and containers' rootfs)."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from pathlib import Path
from typing import Protocol

from msgspec import Struct


class CompressedStream(Protocol):
    """A single-use, deterministic gzip stream of a blob."""

    @property
    def digest(self) -> str:
        """The digest of the compressed bytes; valid once the stream has been read to the end."""

    @property
    def size(self) -> int:
        """The number of compressed bytes read."""

    def chunks(self) -> AsyncIterator[bytes]:
        """Yield the compressed bytes. Errors: NotFound, Internal (disk)."""


class StagedArchive(Protocol):
    """An unpacked image archive: its members by normalized name, not yet in the blob store."""

    def names(self) -> set[str]:
        """Return the members' names."""

    def digest(self, name: str) -> str:
        """Return a member's digest, using the algorithm in its `blobs/<algorithm>/` path.

        Errors:  NotFound.
        """

    def size(self, name: str) -> int:
        """Return a member's size. Errors: NotFound."""

    def read(self, name: str, limit: int) -> bytes:
        """Return a small member. Errors: NotFound, InvalidArgument if it exceeds the limit."""

    async def commit(self, name: str) -> str:
        """Turn a member into a blob; return its digest. Errors: NotFound."""

    async def discard(self) -> None:
        """Delete all members that did not become blobs."""


class BlobStore(Protocol):
    """A content-addressable store, laid out as an OCI image layout.

    Digests have the form `sha256:<hex>` or `sha512:<hex>`.
    """

    def path(self, digest: str) -> Path:
        """Return the path of a blob, whether it exists or not."""

    def has(self, digest: str) -> bool:
        """Return whether the complete blob exists."""

    def size(self, digest: str) -> int:
        """Return a blob's size. Errors: NotFound."""

    def read(self, digest: str) -> bytes:
        """Return a small blob (manifest, configuration). Errors: NotFound."""

    def tail(self, digest: str, count: int) -> bytes:
        """Return a blob's last bytes. Errors: NotFound."""

    def head(self, digest: str, count: int) -> bytes:
        """Return a blob's first bytes. Errors: NotFound."""

    def chunks(self, digest: str) -> AsyncIterator[bytes]:
        """Yield a blob's content in large chunks. Errors: NotFound."""

    def uncompressed_chunks(self, digest: str) -> AsyncIterator[bytes]:
        """Yield a blob's uncompressed content in large chunks. Errors: NotFound, Internal."""

    def compressed(self, digest: str, progress: Callable[[int], None]) -> CompressedStream:
        """Compress a blob with gzip; `progress` gets the number of uncompressed bytes read."""

    async def ingest(
        self, chunks: AsyncIterator[bytes], digest: str | None = None, size: int | None = None
    ) -> tuple[str, int]:
        """Store a stream under its digest; if `digest` is given, verify the content against it.

        Returns (digest, size).
        Errors:  InvalidArgument on a wrong digest or size; nothing is stored.
        """

    async def ingest_from_writer(self, write: Callable[[int], Awaitable[None]]) -> tuple[str, int]:
        """Call `write` with the descriptor of a new file, and store that file as a blob.

        Returns (digest, size).
        """

    async def delete(self, digest: str) -> None:
        """Delete a blob and its partial download, if they exist."""

    def partial(self, digest: str, source: str = "") -> tuple[Path, int]:
        """Return the path and the current size of a partially downloaded blob.

        The caller appends downloaded data to that file, which must have only one writer at a time.
        Each `source` has a separate file.
        """

    async def commit_partial(self, digest: str, size: int | None = None, source: str = "") -> int:
        """Turn a complete partial download into the blob; return its size.

        Errors:  InvalidArgument on a wrong digest or size; the partial file is deleted.
        """

    async def stage(self, chunks: AsyncIterator[bytes]) -> StagedArchive:
        """Unpack an image archive (tar; plain, gzip, zstd, ...) while it arrives.

        Errors:  InvalidArgument for a malformed tar; the staged files are deleted.
        """

    async def ingest_uncompressed(self, chunks: AsyncIterator[bytes]) -> tuple[str, int]:
        """Decompress a stream if necessary and store it; return (digest, size).

        Errors:  InvalidArgument if the compressed data is corrupt.
        """

    def digests(self) -> set[str]:
        """Return the digests of all complete blobs."""

    async def sweep(self, keep: set[str]) -> None:
        """Delete incomplete files and all blobs except `keep`, at startup."""


class Layer(Struct, frozen=True):
    """An unpacked layer: its diff id, its chain id (OCI image spec), and its size in bytes."""

    diff_id: str
    chain_id: str
    size: int


class Snapshotter(Protocol):
    """Unpacked layers and containers' root filesystems (overlayfs)."""

    def has_layer(self, chain_id: str) -> bool:
        """Return whether a layer is unpacked."""

    async def unpack(
        self,
        parent: str | None,
        blob: Path,
        *,
        diff_id: str | None = None,
        progress: Callable[[int], None] | None = None,
    ) -> Layer:
        """Unpack a tar (plain, gzip or zstd) atomically, as a layer on top of its parent chain.

        Runs in a process that cannot access anything outside the layer's directory. The parent need
        not be unpacked yet. `diff_id` is the expected digest of the content; `progress` receives
        the number of blob bytes read.
        Errors:  InvalidArgument if the tar is malformed, escapes its root or has a wrong digest.
        """

    async def remove_layer(self, chain_id: str) -> bool:
        """Delete a layer unless a container's rootfs uses it; return whether it was deleted."""

    def layers(self) -> set[str]:
        """Return the chain ids of all unpacked layers."""

    async def sweep(self, keep: set[str]) -> None:
        """Delete incomplete directories and all layers except `keep`, at startup."""

    async def prepare(self, container_id: str, chain_ids: Sequence[str]) -> None:
        """Create a rootfs with an empty writable layer; `chain_ids` start with the base layer."""

    async def mount(self, container_id: str, mount_label: str = "") -> Path:
        """Mount a container's rootfs (SELinux label optional); return its path. Idempotent."""

    async def hold(self, container_id: str, chain_ids: Sequence[str]) -> None:
        """Protect the layers of a container's image mounts from deletion.

        The protection lasts until the container's rootfs is removed.
        """

    async def mount_view(
        self, chain_ids: Sequence[str], target: Path, mount_label: str = ""
    ) -> None:
        """Mount layers read-only on an empty directory; `chain_ids` start with the base layer.

        Errors:  NotFound.
        """

    async def unmount(self, container_id: str) -> None:
        """Undo `mount`, if mounted."""

    async def remove(self, container_id: str) -> None:
        """Unmount a container's rootfs and delete its writable layer, if it exists."""

    def root(self, container_id: str) -> Path:
        """Return the path where `mount` mounts the rootfs."""

    def driver_data(self, container_id: str, chain_ids: Sequence[str]) -> dict[str, str]:
        """Return LowerDir, MergedDir, UpperDir, WorkDir as inspect shows them."""

    def rootfs_paths(self, container_id: str, chain_ids: Sequence[str]) -> tuple[Path, list[Path]]:
        """Return the writable layer's directory, and the lower layers' directories, top first."""

    async def usage(self, container_id: str) -> int:
        """Return the size of the writable layer in bytes."""

    def container_ids(self) -> set[str]:
        """Return the ids of the containers that have a writable layer on disk."""
