"""Push one layer to a registry: as it is stored, or compressed on the fly."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass

from api.ids import short_id
from api.references import Reference
from api.types.registry import AuthConfig
from engine.core.images.digest import is_canonical
from engine.core.images.push_plan import Blob, detect_compression, mount_sources
from engine.images.env import ImagesEnv
from engine.images.progress import ProgressBar, ProgressOutput
from engine.images.record import CompressedForm
from engine.images.transfers import ReportBytes
from engine.ports.storage import CompressedStream

_HEAD_BYTES = 4


@dataclass(frozen=True, slots=True)
class PushedLayer:
    """A layer to push.

    `digest` identifies the stored blob, and `kind` is its compression. If `kind` is "", the blob is
    gzipped on the fly; otherwise it is sent unchanged. `origins` are the repositories to try for a
    cross-repository mount.
    """

    digest: str
    diff_id: str
    kind: str
    origins: Sequence[str]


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
        sent = 0
        async for chunk in self._env.blobs.chunks(self._digest):
            yield chunk
            sent += len(chunk)
            self._report(sent)

    def descriptor(self) -> tuple[str, int]:
        """Return the blob's digest and size."""
        return self._digest, self._env.blobs.size(self._digest)


class GzipBlobSource:
    """Implements `BlobSource`: an uncompressed blob, gzipped on the fly."""

    def __init__(self, env: ImagesEnv, digest: str, report: ReportBytes) -> None:
        self._env = env
        self._digest = digest
        self._report = report
        self._latest: CompressedStream | None = None

    def chunks(self) -> AsyncIterator[bytes]:
        """Yield the compressed content."""
        self._latest = self._env.blobs.compressed(self._digest, self._report)
        return self._latest.chunks()

    def descriptor(self) -> tuple[str, int]:
        """Return the digest and size of the compressed blob."""
        assert self._latest is not None
        return self._latest.digest, self._latest.size


def detect_layer_compression(env: ImagesEnv, digest: str) -> str:
    """Return a stored blob's compression: "gzip", "zstd" or ""."""
    return detect_compression(env.blobs.head(digest, _HEAD_BYTES))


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
        for name in env.store.references(image.id)
    ]
    return mount_sources(target, names)


async def push_layer(
    env: ImagesEnv, target: PushTarget, layer: PushedLayer, progress: ProgressOutput
) -> Blob:
    """Push a layer unless it exists or can be mounted; return its remote digest and size.

    Errors:  the registry's errors.
    """
    item = short_id(layer.diff_id)
    blob = _pushed_blob(env, layer)
    if blob is not None:
        digest, _ = blob
        if await env.registry.blob_size(target.reference, digest, target.auth) is not None:
            progress.report_step("Layer already exists", item)
            return blob
        origin = await env.registry.mount(target.reference, digest, layer.origins, target.auth)
        if origin:
            progress.report_step(f"Mounted from {_familiar_path(target.reference, origin)}", item)
            return blob

    async def work(report: ReportBytes) -> None:
        if layer.kind:
            stored = StoredBlobSource(env, layer.digest, report)
            await env.registry.upload(target.reference, stored, target.auth)
            return
        plain = GzipBlobSource(env, layer.digest, report)
        await env.registry.upload(target.reference, plain, target.auth)
        await env.store.record_compressed(layer.digest, CompressedForm(*plain.descriptor()))

    bar = ProgressBar(progress, item, env.blobs.size(layer.digest), "Pushing")
    bar.on_progress(0)
    await env.uploads.share(f"{target.reference.name}@{layer.digest}", work, bar)
    progress.report_step("Pushed", item)
    sent = _pushed_blob(env, layer)
    assert sent is not None
    return sent


async def push_blob(env: ImagesEnv, target: PushTarget, digest: str) -> None:
    """Push a blob that is not a layer, such as a configuration. Errors: as `push_layer`."""
    content = StoredBlobSource(env, digest, lambda _: None)
    await env.registry.upload(target.reference, content, target.auth)


def _pushed_blob(env: ImagesEnv, layer: PushedLayer) -> Blob | None:
    """Return the layer's remote digest and size; None if it must be compressed to learn them."""
    if layer.kind:
        return layer.digest, env.blobs.size(layer.digest)
    form = env.store.compressed(layer.digest)
    return None if form is None else (form.digest, form.size)


def _familiar_path(reference: Reference, origin: str) -> str:
    """Return a repository's familiar name without its registry."""
    return Reference(reference.domain, origin).familiar_name.removeprefix(f"{reference.domain}/")
