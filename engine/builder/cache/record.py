"""The stored records of the build cache."""

from __future__ import annotations

from msgspec import Struct, field

LayerChain = tuple[str, ...]
"""A stack of layers, base first: chain IDs for image layers, cache record IDs for built ones."""


class StepRecord(Struct, frozen=True, kw_only=True):
    """A layer that a step produced, and the cache keys that map to it.

    id: `sha256:` and 64 random hex digits.
    name: the step's name in progress output.
    parents: the parent layers, as a `LayerChain`.
    sources: the layer chains of the other steps that this step read.
    size: in bytes, or -1 until it is measured.
    created_ns, used_ns: nanoseconds since the Unix epoch.
    diff_id, chain_id: set when the layer becomes part of an image. From then on, the layer is
        stored on disk under its chain ID.
    is_imported: the `id` came from `--cache-from`, so it does not name a layer on this host's disk.

    Layers pulled from a client's OCI layout also have records. In such a record, `id` is the chain
    ID and `blob` is the digest of the layer's blob.
    """

    id: str
    name: str = ""
    keys: list[str] = field(default_factory=list)
    parents: list[str] = field(default_factory=list, name="below")
    sources: list[list[str]] = field(default_factory=list)
    size: int = 0
    created_ns: int = 0
    used_ns: int = 0
    uses: int = 0
    diff_id: str = ""
    chain_id: str = ""
    blob: str = ""
    is_imported: bool = False

    @property
    def disk_name(self) -> str:
        """The name under which the layer is stored on disk."""
        return self.chain_id or self.id


LOCAL_COPY_PREFIX = "copy of\0"  # the ID of a cache mount never contains NUL


class CacheDirRecord(Struct, frozen=True, kw_only=True):
    """A directory that persists between builds; `name` is its name on disk.

    `cache_id` is the `id=` of a `RUN --mount=type=cache`. For the copy of a client's local
    directory, it is `LOCAL_COPY_PREFIX` followed by a key for that client and directory. Several
    records may have the same ID; each then serves one build at a time.
    """

    name: str = field(name="folder")
    cache_id: str
    size: int = 0
    created_ns: int = 0
    used_ns: int = 0
    uses: int = 0
