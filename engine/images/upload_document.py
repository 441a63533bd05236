"""Push a small in-memory document to a registry as a blob."""

from __future__ import annotations

from collections.abc import AsyncIterator

from engine.images.upload import PushTarget
from skep.registry.core.digest import digest_of
from skep.registry.port import Registry


class BytesBlobSource:
    """Implements `BlobSource`."""

    def __init__(self, content: bytes) -> None:
        self._content = content

    async def chunks(self) -> AsyncIterator[bytes]:
        """Yield the content."""
        yield self._content

    def descriptor(self) -> tuple[str, int]:
        """Return (digest, size) of the content."""
        return digest_of(self._content), len(self._content)


async def upload_document(registry: Registry, target: PushTarget, content: bytes) -> None:
    """Push a document as a blob. Errors: the registry's errors."""
    await registry.upload(target.reference, BytesBlobSource(content), target.auth)
