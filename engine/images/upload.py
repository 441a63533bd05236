"""Push one layer to a registry: as it is stored, or compressed on the fly."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass

from engine.images.core.push_plan import Blob, detect_compression, list_mount_sources
from engine.images.env import ImagesEnv
from engine.images.ports import CompressedStream
from engine.images.progress import ProgressBar, ProgressOutput
from engine.images.record import CompressedBlobInfo
from engine.images.transfers import ReportBytes
from skep.api.ids import short_id
from skep.api.references import Reference
from skep.api.types.registry import AuthConfig
from skep.registry.core.digest import digest_of, is_canonical
from skep.registry.port import Registry

_MAGIC_BYTES = 4


@dataclass(frozen=True, slots=True)
class LayerToPush:
    """A layer to push.

    `digest` identifies the stored blob. If `compression` is "", the blob is gzipped on the fly;
    otherwise it is sent unchanged. `mount_sources` are the repositories to try for a
    cross-repository blob mount.
    """

    digest: str
    diff_id: str
    compression: str
    mount_sources: Sequence[str]


@dataclass(frozen=True, slots=True)
class PushTarget:
    """The target repository and the credentials."""

    reference: Reference
    auth: AuthConfig | None


class StoredBlobSource:
    """Implements `BlobSource`: a stored blob, unchanged."""

    def __init__(self, env: ImagesEnv, digest: str, report: ReportBytes) -> None:
        self._env = env
        self._digest = digest
        self._report = report

    async def chunks(self) -> AsyncIterator[bytes]:
        """Yield the content."""
        sent_bytes = 0
        async for chunk in self._env.blobs.chunks(self._digest):
            yield chunk
            sent_bytes += len(chunk)
            self._report(sent_bytes)

    def descriptor(self) -> tuple[str, int]:
        """Return the blob's digest and size."""
        return self._digest, self._env.blobs.size(self._digest)


class GzipBlobSource:
    """Implements `BlobSource`: an uncompressed blob, gzipped on the fly."""

    def __init__(self, env: ImagesEnv, digest: str, report: ReportBytes) -> None:
        self._env = env
        self._digest = digest
        self._report = report
        self._stream: CompressedStream | None = None

    def chunks(self) -> AsyncIterator[bytes]:
        """Yield the compressed content."""
        self._stream = self._env.blobs.compressed(self._digest, self._report)
        return self._stream.chunks()

    def descriptor(self) -> tuple[str, int]:
        """Return the digest and size of the compressed blob."""
        assert self._stream is not None
        return self._stream.digest, self._stream.size


def detect_layer_compression(env: ImagesEnv, digest: str) -> str:
    """Return a stored blob's compression: "gzip", "zstd" or ""."""
    return detect_compression(env.blobs.head(digest, _MAGIC_BYTES))


def find_mount_candidates(env: ImagesEnv, target: Reference, digest: str) -> list[str]:
    """Return the repositories from which a cross-repository mount of a layer may succeed.

    Only sha256 blobs are mounted: for other algorithms, registries report success without
    mounting the blob.
    """
    if not is_canonical(digest):
        return []
    names = [
        name
        for image in env.store.all()
        if digest in image.layer_digests
        for name in (
            *env.store.references(image.id),
            *env.store.indexes.find_index_references(image.id),
        )
    ]
    return list_mount_sources(target, names)


async def push_layer(
    env: ImagesEnv, target: PushTarget, layer: LayerToPush, progress: ProgressOutput
) -> Blob:
    """Push a layer unless it exists or can be mounted; return its remote digest and size.

    Errors:  the registry's errors.
    """
    layer_id = short_id(layer.diff_id)
    blob = _get_remote_blob(env, layer)
    if blob is not None:
        digest, _ = blob
        if await env.registry.blob_size(target.reference, digest, target.auth) is not None:
            progress.report_step("Layer already exists", layer_id)
            return blob
        source_repository = await env.registry.mount(
            target.reference, digest, layer.mount_sources, target.auth
        )
        if source_repository:
            progress.report_step(
                f"Mounted from {_familiar_path(target.reference, source_repository)}", layer_id
            )
            return blob

    async def upload(report: ReportBytes) -> None:
        if layer.compression:
            stored_source = StoredBlobSource(env, layer.digest, report)
            await env.registry.upload(target.reference, stored_source, target.auth)
            return
        gzip_source = GzipBlobSource(env, layer.digest, report)
        await env.registry.upload(target.reference, gzip_source, target.auth)
        await env.store.record_compressed(
            layer.digest, CompressedBlobInfo(*gzip_source.descriptor())
        )

    bar = ProgressBar(progress, layer_id, env.blobs.size(layer.digest), "Pushing")
    bar.on_progress(0)
    # Don't share uploads between scopes: they use different credentials, so results may differ.
    key = f"{env.namespace} {target.reference.name}@{layer.digest}"
    await env.uploads.run_or_join(key, upload, bar)
    progress.report_step("Pushed", layer_id)
    pushed_blob = _get_remote_blob(env, layer)
    assert pushed_blob is not None
    return pushed_blob


async def push_blob(env: ImagesEnv, target: PushTarget, digest: str) -> None:
    """Push a blob that is not a layer, such as a configuration. Errors: as `push_layer`."""
    content = StoredBlobSource(env, digest, lambda _: None)
    await env.registry.upload(target.reference, content, target.auth)


def _get_remote_blob(env: ImagesEnv, layer: LayerToPush) -> Blob | None:
    """Return the layer's remote digest and size; None if it must be compressed to learn them."""
    if layer.compression:
        return layer.digest, env.blobs.size(layer.digest)
    compressed = env.store.find_compressed(layer.digest)
    return None if compressed is None else (compressed.digest, compressed.size)


def _familiar_path(reference: Reference, repository: str) -> str:
    """Return a repository's familiar name without its registry."""
    return Reference(reference.domain, repository).familiar_name.removeprefix(
        f"{reference.domain}/"
    )


class BytesBlobSource:
    """Implements `BlobSource`: a blob in memory."""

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
