"""Commit a container's changes as a new image (`docker commit`)."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from msgspec.structs import replace

from engine.images.core.image_config import (
    ConfigRootFS,
    History,
    ImageConfigFile,
    chain_id,
    encode_config,
    parse_image_config,
)
from engine.images.core.image_names import parse_new_tag
from engine.images.env import ImagesEnv
from engine.images.events import publish_event
from engine.images.ports import Layer
from engine.images.record import ImageRecord
from engine.images.register import LayerBlob, register_image, single_chunk, unpack_layer
from engine.images.release import release
from skep.api.errors import InvalidArgument
from skep.api.references import parse_normalized
from skep.api.types.containers import ContainerConfig
from skep.process.times import to_api_time
from skep.registry.core.manifest import MAX_LAYERS

# The digest of an empty tar. As in Docker, such a layer is omitted and marked `empty_layer`.
_EMPTY_TAR_DIGEST = "sha256:5f70bf18a086007016e948b04aed3b82103a36bea41755b6cddfaf10ace3c6ef"


@dataclass(frozen=True, slots=True)
class CommitSpec:
    """Properties of the new image.

    `reference` is normalized, or "" for an untagged image. `command` is the container's command,
    which becomes `created_by` in the history.
    """

    parent_id: str
    config: ContainerConfig
    command: str = ""
    reference: str = ""
    author: str = ""
    comment: str = ""


def parse_commit_reference(repository: str, tag: str) -> str:
    """Return the new image's normalized reference, "" if untagged. Errors: InvalidArgument."""
    return str(parse_new_tag(repository, tag)) if repository else ""


async def commit_image(
    env: ImagesEnv, spec: CommitSpec, write_tar: Callable[[int], Awaitable[None]]
) -> ImageRecord:
    """Store the layer's tar, register the image, and publish events.

    `write_tar` receives a file descriptor, and writes the tar to it.
    Errors:  NoSuchImage (the parent), InvalidArgument (too many layers), Internal (disk).
    """
    env.check_names([parse_normalized(spec.reference)] if spec.reference else [])
    parent = env.store.resolve(spec.parent_id)
    parent_chain = parent.chain_ids[-1] if parent.chain_ids else None
    digest, _ = await env.blobs.ingest_from_writer(write_tar)
    chain = chain_id(parent_chain, digest)
    config_digest = ""
    try:
        with env.store.holding([digest, chain, parent.id, *parent.chain_ids]):
            new_layers = (
                []
                if digest == _EMPTY_TAR_DIGEST
                else [await _unpack(env, parent, parent_chain, digest)]
            )
            document = _build_config(env, spec, parent, new_layers)
            config_digest, _ = await env.blobs.ingest(single_chunk(document))
            image = await register_image(
                env,
                config_digest,
                "",
                [*_get_layers(env, parent), *new_layers],
                [*parent.layer_digests, *(layer.diff_id for layer in new_layers)],
                [spec.reference] if spec.reference else [],
                parent.id,
            )
    except BaseException:
        await release(env, filter(None, [digest, config_digest]), [chain])
        raise
    if not new_layers:
        await release(env, [digest], [])
    publish_event(env, "create", image)
    if spec.reference:
        publish_event(env, "tag", image, parse_normalized(spec.reference).familiar)
    return image


async def _unpack(
    env: ImagesEnv, parent: ImageRecord, parent_chain: str | None, digest: str
) -> Layer:
    if len(parent.chain_ids) >= MAX_LAYERS:
        raise InvalidArgument("max depth exceeded")
    return await unpack_layer(env, parent_chain, LayerBlob(digest, digest))


def _get_layers(env: ImagesEnv, image: ImageRecord) -> list[Layer]:
    layers = []
    for diff_id, chain in zip(image.diff_ids, image.chain_ids, strict=True):
        record = env.store.layer(chain)
        layers.append(Layer(diff_id, chain, record.size if record else 0))
    return layers


def _build_config(
    env: ImagesEnv, spec: CommitSpec, parent: ImageRecord, new_layers: list[Layer]
) -> bytes:
    created = to_api_time(env.clock.now_ns())
    step = History(
        created=created,
        created_by=spec.command,
        author=spec.author,
        comment=spec.comment,
        empty_layer=not new_layers,
    )
    parent_config = parse_image_config(env.blobs.read(parent.id))
    return encode_config(
        ImageConfigFile(
            created=created,
            author=spec.author,
            comment=spec.comment,
            architecture=parent_config.architecture,
            variant=parent_config.variant,
            os=parent_config.os,
            os_version=parent_config.os_version,
            config=_without_container_fields(spec.config),
            rootfs=ConfigRootFS([*parent.diff_ids, *(layer.diff_id for layer in new_layers)]),
            history=[*parent_config.history, step],
        )
    )


def _without_container_fields(config: ContainerConfig) -> ContainerConfig:
    """Remove settings that apply only to the container."""
    return replace(
        config,
        Hostname="", Domainname="", Image="", AttachStdin=False, AttachStdout=False,
        AttachStderr=False, Tty=False, OpenStdin=False, StdinOnce=False,
    )  # fmt: skip
