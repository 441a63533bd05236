"""Pull plugins from registries, and push them."""

from __future__ import annotations

from collections.abc import AsyncIterator
from dataclasses import dataclass
from pathlib import Path

from engine.images.core.pull_plan import choose_manifest
from engine.images.ports import BlobStore
from engine.images.progress import ProgressBar, ProgressOutput
from engine.images.register import single_chunk
from engine.plugins.content import open_blobs, unpack_rootfs
from engine.plugins.core.config import CONFIG_MEDIA_TYPE, MAX_CONFIG_BYTES, check_config
from engine.plugins.core.record import PluginContent
from engine.plugins.disk import run_on_disk
from engine.plugins.env import PluginsEnv, publish_event
from skep.api.errors import InvalidArgument
from skep.api.http.bodies import build_json_decoder
from skep.api.ids import short_id
from skep.api.references import Reference, parse_normalized
from skep.api.types.plugins import PluginConfig
from skep.api.types.registry import AuthConfig
from skep.registry.core.digest import algorithm_of, digest_of
from skep.registry.core.manifest import (
    MAX_LAYERS,
    OCI_MANIFEST,
    Descriptor,
    ImageIndex,
    Manifest,
    parse_manifest,
)

_decode_config = build_json_decoder(PluginConfig)


@dataclass(frozen=True, slots=True)
class ResolvedPlugin:
    """A plugin in a registry. `digest` identifies its index if it has one, else its manifest."""

    reference: Reference
    digest: str
    manifest: Manifest
    manifest_document: bytes
    config: PluginConfig
    config_document: bytes


def parse_config(document: bytes) -> PluginConfig:
    """Decode and validate config.json. Errors: InvalidArgument."""
    try:
        config: PluginConfig = _decode_config(document)
    except InvalidArgument as error:
        raise InvalidArgument(f"invalid plugin configuration: {error.message}") from error
    check_config(config)
    return config


async def resolve_plugin(env: PluginsEnv, remote: str, auth: AuthConfig | None) -> ResolvedPlugin:
    """Fetch a plugin's manifest and configuration. Errors: InvalidArgument, registry errors."""
    reference = parse_normalized(remote).with_default_tag()
    fetched = await env.registry.manifest(reference, auth)
    digest, manifest = fetched.digest, parse_manifest(fetched.document)
    if isinstance(manifest, ImageIndex):
        entry = choose_manifest(manifest, env.platform)
        fetched = await env.registry.manifest(reference.bare().with_digest(entry.digest), auth)
        manifest = parse_manifest(fetched.document)
    if isinstance(manifest, ImageIndex) or manifest.config.mediaType != CONFIG_MEDIA_TYPE:
        raise InvalidArgument(
            f"{reference.familiar} is not a plugin; for images, use `docker pull`"
        )
    if manifest.config.size > MAX_CONFIG_BYTES or len(manifest.layers) > MAX_LAYERS:
        raise InvalidArgument(
            f"a plugin may have {MAX_LAYERS} layers and {MAX_CONFIG_BYTES} bytes of configuration"
        )
    document = await env.registry.read_blob(reference, manifest.config, auth)
    if digest_of(document, algorithm_of(manifest.config.digest)) != manifest.config.digest:
        raise InvalidArgument(f"the configuration does not match {manifest.config.digest}")
    return ResolvedPlugin(
        reference, digest, manifest, fetched.document, parse_config(document), document
    )


async def pull_content(
    env: PluginsEnv,
    plugin: ResolvedPlugin,
    directory: Path,
    auth: AuthConfig | None,
    progress: ProgressOutput,
) -> PluginContent:
    """Check the signature, then download and unpack a plugin. May raise UntrustedImage."""
    reference, manifest = plugin.reference, plugin.manifest
    for warning in await env.check_trust(reference, plugin.digest, auth):
        progress.report_message(f"Warning: {warning}")
    progress.report_message(f"Pulling from {reference.path}", reference.digest or reference.tag)
    blobs = await open_blobs(directory)
    for layer in manifest.layers:
        bar = ProgressBar(progress, short_id(layer.digest), layer.size, "Downloading")
        path, _ = blobs.partial(layer.digest)
        await env.registry.download(reference, layer, auth, path, bar.on_progress)
        await blobs.commit_partial(layer.digest, layer.size)
        progress.report_step("Download complete", bar.item)
    await unpack_rootfs(directory, [blobs.path(layer.digest) for layer in manifest.layers])
    await blobs.ingest(single_chunk(plugin.config_document), manifest.config.digest)
    manifest_digest, _ = await blobs.ingest(single_chunk(plugin.manifest_document))
    progress.report_message(f"Digest: {plugin.digest}")
    return PluginContent(
        directory=directory.name,
        reference=str(reference),
        manifest_digest=manifest_digest,
        config=plugin.config,
    )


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

    Errors:  NotFound, including if the plugin is removed or upgraded mid-push; registry errors.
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
