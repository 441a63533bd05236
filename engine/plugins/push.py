"""Push a plugin to the registry in its name."""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import dataclass

from engine.images.progress import ProgressOutput
from engine.plugins.content import open_blobs
from engine.plugins.disk import run_on_disk
from engine.plugins.env import PluginsEnv, publish_event
from engine.ports.storage import BlobStore
from skep.api.ids import short_id
from skep.api.references import parse_normalized
from skep.api.types.registry import AuthConfig
from skep.registry.core.manifest import OCI_MANIFEST, Descriptor, Manifest, parse_manifest


@dataclass(frozen=True, slots=True)
class _PluginBlob:
    """Implements `BlobSource`."""

    blobs: BlobStore
    blob: Descriptor
    progress: ProgressOutput

    async def chunks(self) -> AsyncIterator[bytes]:
        sent = 0
        async for chunk in self.blobs.chunks(self.blob.digest):
            yield chunk
            sent += len(chunk)
            self.progress.report_bytes("Pushing", short_id(self.blob.digest), sent, self.blob.size)

    def descriptor(self) -> tuple[str, int]:
        return self.blob.digest, self.blob.size


async def push(
    env: PluginsEnv, ref: str, auth: AuthConfig | None, progress: ProgressOutput
) -> None:
    """Push a plugin as it was created or pulled, without its settings.

    Errors:  NotFound, also if the plugin is removed or upgraded meanwhile; registry errors.
    """
    async with env.store.lock(ref) as record:
        blobs = await open_blobs(env.disk.locate(record).content)
        digest = record.content.manifest_digest
        document = await run_on_disk(blobs.read, digest)
    reference, manifest = parse_normalized(record.name), parse_manifest(document)
    assert isinstance(manifest, Manifest)
    progress.report_message(f"The push refers to repository [{reference.name}]")
    for blob in (*manifest.layers, manifest.config):
        is_missing = await env.registry.blob_size(reference, blob.digest, auth) is None
        if is_missing:
            await env.registry.upload(reference, _PluginBlob(blobs, blob, progress), auth)
        progress.report_step("Pushed" if is_missing else "Already exists", short_id(blob.digest))
    await env.registry.put_manifest(reference, manifest.mediaType or OCI_MANIFEST, document, auth)
    progress.report_message(f"{reference.tag}: digest: {digest} size: {len(document)}")
    progress.report_aux({"Tag": reference.tag, "Digest": digest, "Size": len(document)})
    publish_event(env, record, "push")
