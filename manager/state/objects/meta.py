"""Fields that all stored objects share: identifier, version, times."""

from __future__ import annotations

from hashlib import sha256

from msgspec import Struct


class Meta(Struct, frozen=True, gc=False):
    """When an object was created and last changed.

    `version_index` is the log index of the last change, the API's Version.Index. Both times are in
    nanoseconds since the epoch, from the leader's clock. Only the store sets these fields.
    """

    version_index: int = 0
    created_ns: int = 0
    updated_ns: int = 0


class MetaCache(dict[int, Meta]):
    """The metadata for one command's writes, keyed by creation time.

    Objects that were created together and change together share one `Meta`, to save memory.
    """

    def __init__(self, version_index: int, updated_ns: int) -> None:
        self._version_index = version_index
        self._updated_ns = updated_ns

    def __missing__(self, created_ns: int) -> Meta:
        """Create and keep the metadata."""
        meta = self[created_ns] = Meta(self._version_index, created_ns, self._updated_ns)
        return meta


_EMPTY_META = Meta()


class StoredObject(Struct, frozen=True, kw_only=True, gc=False):
    """Base class of stored objects, which are immutable: use `msgspec.structs.replace`.

    Nested lists and maps are shared between objects, and must not be mutated either. Objects can
    therefore never form a reference cycle, and are not tracked by the garbage collector.
    """

    id: str
    meta: Meta = _EMPTY_META


def derive_id(key: str) -> str:
    """Return the id that every manager derives from a key. Stored objects depend on this hash."""
    return sha256(key.encode()).hexdigest()[:25]
