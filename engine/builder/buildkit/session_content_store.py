"""Access a content store in a client's directory, such as an OCI layout, through its session."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Sequence, Set
from contextlib import suppress
from pathlib import Path
from typing import Any

from google.protobuf.message import DecodeError

from engine.builder.buildkit.sessions import Session
from protos.buildkit import content_pb2 as wire
from skep.api.errors import Conflict, InvalidArgument, NotFound, SkepError, Unavailable, Unsupported
from skep.api.ids import new_id
from skep.api.references import Reference
from skep.api.types.registry import AuthConfig
from skep.registry.core.digest import algorithm_of, digest_of
from skep.registry.core.manifest import MAX_MANIFEST_BYTES, Descriptor
from skep.registry.core.search import SearchResult
from skep.registry.download import BlobFile
from skep.registry.port import BlobSource, FetchedManifest, FetchedPage
from skep.transport.h2.call import Call

_SERVICE = "/containerd.services.content.v1.Content"
_INFO, _READ, _WRITE, _ABORT = (f"{_SERVICE}/{name}" for name in ("Info", "Read", "Write", "Abort"))
_STORE_HEADER = "buildkit-attachable-store-id"
_CHUNK_BYTES = 1 << 20
_BLOBS_ONLY_MESSAGE = "the client's content store has only blobs, no image names"


class SessionContentStore:
    """Implements `Registry` on a content store. References are resolved by digest only.

    Blobs are committed atomically, and are never deleted or replaced. The content that the client's
    index refers to therefore stays readable even if a transfer is interrupted.
    """

    def __init__(self, session: Session, name: str) -> None:
        """`name` is the client's name for the store, such as `local:DIR`."""
        self._session = session
        self._headers = [(_STORE_HEADER, name)]

    async def manifest(self, reference: Reference, auth: AuthConfig | None) -> FetchedManifest:
        """Implement `Registry.manifest`."""
        digest = reference.digest
        document = await self._read_all(digest, MAX_MANIFEST_BYTES)
        if digest_of(document, algorithm_of(digest)) != digest:
            raise InvalidArgument(f"manifest verification failed for digest {digest}")
        return FetchedManifest("", digest, document)

    async def resolve(self, reference: Reference, auth: AuthConfig | None) -> FetchedManifest:
        """Implement `Registry.resolve`."""
        return await self.manifest(reference, auth)

    async def read_blob(
        self, reference: Reference, blob: Descriptor, auth: AuthConfig | None
    ) -> bytes:
        """Implement `Registry.read_blob`."""
        return await self._read_all(blob.digest, blob.size)

    async def download(
        self,
        reference: Reference,
        blob: Descriptor,
        auth: AuthConfig | None,
        path: Path,
        progress: Callable[[int], None],
    ) -> None:
        """Implement `Registry.download`."""
        async with BlobFile.open(path, blob.size, progress) as file:
            if not file.is_complete:
                await file.append(self._read(blob.digest, file.size))
            if not file.is_complete:
                raise InvalidArgument(f"{blob.digest} has {file.size} bytes, not {blob.size}")

    async def read_page(
        self,
        reference: Reference,
        path: str,
        auth: AuthConfig | None,
        *,
        accept: str,
        max_bytes: int,
        absent: Set[int],
    ) -> FetchedPage | None:
        """Implement `Registry.read_page`."""
        raise Unsupported(_BLOBS_ONLY_MESSAGE)

    async def tags(self, reference: Reference, auth: AuthConfig | None) -> list[str]:
        """Implement `Registry.tags`."""
        raise Unsupported(_BLOBS_ONLY_MESSAGE)

    async def blob_size(
        self, reference: Reference, digest: str, auth: AuthConfig | None
    ) -> int | None:
        """Implement `Registry.blob_size`."""
        try:
            return await self._get_size(digest)
        except NotFound:
            return None

    async def mount(
        self, reference: Reference, digest: str, origins: Sequence[str], auth: AuthConfig | None
    ) -> str:
        """Implement `Registry.mount`. There is only one repository, so nothing is mounted."""
        return ""

    async def upload(
        self, reference: Reference, content: BlobSource, auth: AuthConfig | None
    ) -> None:
        """Implement `Registry.upload`."""
        await self._put(content.chunks(), content.descriptor)

    async def put_manifest(
        self, reference: Reference, media_type: str, document: bytes, auth: AuthConfig | None
    ) -> None:
        """Implement `Registry.put_manifest`; the client tags the manifest itself."""
        await self._put(_as_chunks(document), lambda: (digest_of(document), len(document)))

    async def search(self, domain: str, query: str, auth: AuthConfig | None) -> list[SearchResult]:
        """Implement `Registry.search`."""
        raise Unsupported(_BLOBS_ONLY_MESSAGE)

    async def login(self, auth: AuthConfig) -> str:
        """Implement `Registry.login`."""
        raise Unsupported(_BLOBS_ONLY_MESSAGE)

    async def close(self) -> None:
        """Implement `Registry.close` as a no-op, since the client owns the session."""

    async def _read_all(self, digest: str, limit: int) -> bytes:
        """Read a small blob into memory."""
        if await self._get_size(digest) > limit:
            raise InvalidArgument(f"{digest} is larger than {limit} bytes")
        return b"".join([chunk async for chunk in self._read(digest)])

    async def _read(self, digest: str, offset: int = 0) -> AsyncIterator[bytes]:
        request = wire.ReadContentRequest(digest=digest, offset=offset)
        async with self._session.call(_READ, self._headers) as call:
            call.send_nowait(request.SerializeToString())
            call.finish()
            while messages := await call.receive():
                for message in messages:
                    yield _decode_chunk(message)

    async def _get_size(self, digest: str) -> int:
        request = wire.InfoRequest(digest=digest)
        response = await self._session.call_unary(_INFO, request, wire.InfoResponse, self._headers)
        return response.info.size

    async def _put(
        self, chunks: AsyncIterator[bytes], get_descriptor: Callable[[], tuple[str, int]]
    ) -> None:
        """Write a blob whose digest is known only after its last chunk. A failure aborts it."""
        ref = f"skep-{new_id()}"
        try:
            async with self._session.call(_WRITE, self._headers) as call:
                await _write_and_commit(call, ref, chunks, get_descriptor)
        except Conflict:
            return  # the blob already exists
        except BaseException:
            with suppress(SkepError):
                await self._session.call_unary(
                    _ABORT, wire.AbortRequest(ref=ref), wire.AbortResponse, self._headers
                )
            raise


async def _write_and_commit(
    call: Call,
    ref: str,
    chunks: AsyncIterator[bytes],
    get_descriptor: Callable[[], tuple[str, int]],
) -> None:
    offset = 0
    async for chunk in chunks:
        for start in range(0, len(chunk), _CHUNK_BYTES):
            data = chunk[start : start + _CHUNK_BYTES]
            await _send_write_request(call, action=wire.WRITE, ref=ref, offset=offset, data=data)
            offset += len(data)
    digest, size = get_descriptor()
    await _send_write_request(
        call, action=wire.COMMIT, ref=ref, offset=offset, total=size, expected=digest
    )
    call.finish()


async def _send_write_request(call: Call, **fields: Any) -> None:
    """Send a write request, and wait for its acknowledgement."""
    await call.send(wire.WriteContentRequest(**fields).SerializeToString())
    if not await call.receive():
        raise Unavailable("the client ended the transfer of a blob too early")


async def _as_chunks(document: bytes) -> AsyncIterator[bytes]:
    yield document


def _decode_chunk(message: bytes) -> bytes:
    try:
        return wire.ReadContentResponse.FromString(message).data
    except DecodeError as error:
        raise InvalidArgument("the client sent a malformed chunk of a blob") from error
