"""Create a plugin from a tar with `config.json` and `rootfs/`."""

from __future__ import annotations

import tarfile
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Final

import msgspec
from msgspec.structs import replace

from engine.images.ports import BlobStore
from engine.images.register import single_chunk
from engine.plugins.content import open_blobs, stage_content, unpack_rootfs
from engine.plugins.core.config import CONFIG_MEDIA_TYPE, MAX_CONFIG_BYTES
from engine.plugins.core.record import PluginContent, PluginRecord, normalize_name
from engine.plugins.disk import run_on_disk
from engine.plugins.distribution import parse_config
from engine.plugins.env import PluginsEnv, publish_event
from skep.api.errors import InvalidArgument
from skep.api.ids import new_id
from skep.api.mount_targets import clean_target
from skep.api.references import parse_normalized
from skep.api.types.plugins import PluginConfig, PluginRootfs
from skep.process.tasks import run_to_completion
from skep.registry.core.manifest import DOCKER_MANIFEST, Descriptor, Manifest

_LAYER_MEDIA_TYPE: Final = "application/vnd.docker.image.rootfs.diff.tar.gzip"
_ROOTFS_PREFIX: Final = "/rootfs/"


async def create(env: PluginsEnv, name: str, archive: AsyncIterator[bytes]) -> PluginRecord:
    """Create a disabled plugin. Errors: InvalidArgument, Conflict, UntrustedImage."""
    name = normalize_name(name)
    reference = parse_normalized(name)
    with env.store.reserve(name):
        await env.check_trust(reference, "", None)
        async with stage_content(env.disk) as staged:
            blobs = await open_blobs(staged)
            config, diff_id = await _ingest_archive(blobs, archive)
            await unpack_rootfs(staged, [blobs.path(diff_id)])
            digest = await _write_manifest(blobs, config, diff_id)
            content = PluginContent(
                directory=staged.name,
                reference=str(reference),
                manifest_digest=digest,
                config=config,
            )
            record = PluginRecord(id=new_id(), name=name, content=content)
            await run_to_completion(env.store.add(record, staged))
    publish_event(env, record, "create")
    return record


async def _ingest_archive(
    blobs: BlobStore, archive: AsyncIterator[bytes]
) -> tuple[PluginConfig, str]:
    """Store `rootfs/` as an uncompressed layer; return the configuration and the layer's digest."""
    upload, _ = await blobs.ingest_uncompressed(archive)
    document = b""

    async def write_layer(layer_fd: int) -> None:
        nonlocal document
        try:
            document = await run_on_disk(_split_archive, blobs.path(upload), layer_fd)
        except (tarfile.TarError, ValueError) as error:
            raise InvalidArgument(f"the plugin's archive is not a valid tar: {error}") from error

    diff_id, _ = await blobs.ingest_from_writer(write_layer)
    await blobs.delete(upload)
    return replace(parse_config(document), rootfs=PluginRootfs(diff_ids=[diff_id])), diff_id


def _split_archive(path: Path, layer_fd: int) -> bytes:
    """Copy the members of `rootfs/` into another tar, and return config.json."""
    document, has_rootfs = b"", False
    with (
        tarfile.open(path, "r:") as archive,
        open(layer_fd, "wb", closefd=False) as file,
        tarfile.open(fileobj=file, mode="w") as layer,
    ):
        for member in archive:
            name = clean_target(member.name)
            content = archive.extractfile(member) if member.isfile() else None
            if name == "/config.json" and content and member.size <= MAX_CONFIG_BYTES:
                document = content.read()
            elif name.startswith(_ROOTFS_PREFIX):
                has_rootfs = True
                layer.addfile(_move_to_root(member), content)
    if not document or not has_rootfs:
        raise InvalidArgument("a plugin needs a config.json of up to 1 MiB, and files in rootfs/")
    return document


def _move_to_root(member: tarfile.TarInfo) -> tarfile.TarInfo:
    member.name = clean_target(member.name).removeprefix(_ROOTFS_PREFIX)
    if member.islnk():
        member.linkname = clean_target(member.linkname).removeprefix(_ROOTFS_PREFIX)
    if member.isfile():  # a sparse file is written in full
        member.type = tarfile.REGTYPE
    headers = member.pax_headers.items()
    member.pax_headers = {key: value for key, value in headers if key.startswith("SCHILY.xattr.")}
    return member


async def _write_manifest(blobs: BlobStore, config: PluginConfig, diff_id: str) -> str:
    """Replace the raw layer with a gzip layer, config and manifest; return the manifest digest."""

    async def ingest(media_type: str, chunks: AsyncIterator[bytes]) -> Descriptor:
        digest, size = await blobs.ingest(chunks)
        return Descriptor(mediaType=media_type, digest=digest, size=size)

    manifest = Manifest(
        schemaVersion=2,
        mediaType=DOCKER_MANIFEST,
        config=await ingest(CONFIG_MEDIA_TYPE, single_chunk(msgspec.json.encode(config))),
        layers=[
            await ingest(_LAYER_MEDIA_TYPE, blobs.compressed(diff_id, lambda _: None).chunks())
        ],
    )
    await blobs.delete(diff_id)
    return (await ingest(DOCKER_MANIFEST, single_chunk(msgspec.json.encode(manifest)))).digest
