"""Push images to a registry."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from api.errors import InvalidArgument, NotFound
from api.ids import short_id
from api.references import Reference, parse_normalized
from api.types.registry import AuthConfig
from engine.core.images.digest import digest_of
from engine.core.images.manifest import (
    DOCKER_MANIFEST,
    OCI_MANIFEST,
    Manifest,
    Platform,
    read_manifest,
)
from engine.core.images.platform import format_platform
from engine.core.images.push_plan import build_manifest, encode_manifest, names_of
from engine.images.attested_tag import attested_tag
from engine.images.env import ImagesEnv
from engine.images.progress import NO_PROGRESS, ProgressOutput
from engine.images.push_index import push_index
from engine.images.record import ImageRecord, IndexRecord
from engine.images.select_platform import choose_image
from engine.images.upload import (
    PushedLayer,
    PushTarget,
    layer_compression,
    mount_candidates,
    push_blob,
    push_layer,
)
from process.error_groups import single


class NoLocalImage(NotFound):
    """No image has a name in this repository."""

    def __init__(self, reference: Reference) -> None:
        name = reference.familiar_name
        super().__init__(f"An image does not exist locally with the tag: {name}")


class NoSuchTag(NotFound):
    """The repository has no such local tag."""

    def __init__(self, reference: Reference) -> None:
        super().__init__(f"tag does not exist: {reference.familiar}")


ManifestHook = Callable[[PushTarget, bytes, str], Awaitable[tuple[bytes, str]]]
"""Gets the manifest of an image whose blobs are pushed, and its media type. Pushes what goes with
it, and returns the same of what the tag is to name instead."""


@dataclass(frozen=True, slots=True)
class PushResult:
    """A tag in the registry, with the digest and size of its manifest."""

    tag: str
    digest: str
    size: int


@dataclass(frozen=True, slots=True)
class _Source:
    """An image's original manifest, if its blobs are still those that it lists."""

    manifest: Manifest | None = None
    document: bytes = b""


async def push(
    env: ImagesEnv,
    name: str,
    tag: str,
    platform: Platform | None,
    auth: AuthConfig | None,
    progress: ProgressOutput = NO_PROGRESS,
    accompany: ManifestHook | None = None,
) -> list[PushResult]:
    """Push one tag, or without a tag in either argument all of the repository; return them.

    Errors:  InvalidArgument, NotFound, Internal (registry unreachable or refusing).
    """
    named = parse_normalized(name)
    if tag:
        named = named.bare().with_tag(tag)
    if named.digest:
        raise InvalidArgument("cannot push a digest reference")
    return await _push_all(env, named, platform, auth, progress, accompany)


async def _push_all(
    env: ImagesEnv,
    named: Reference,
    platform: Platform | None,
    auth: AuthConfig | None,
    progress: ProgressOutput,
    accompany: ManifestHook | None,
) -> list[PushResult]:
    progress.report_message(f"The push refers to repository [{named.name}]")
    names = names_of(named, env.store.by_reference())
    if not names:
        raise NoLocalImage(named)
    pushed = []
    for reference in [named] if named.tag else [name for name in names if name.tag]:
        if env.store.target(str(reference)) is None:
            raise NoSuchTag(reference)
        image = _choose(env, reference, platform)
        index = None if platform else env.store.indexes.of(str(reference))
        target = PushTarget(reference, auth)
        pushed.append(await _push_one(env, target, image, index, progress, accompany))
    return pushed


def _choose(env: ImagesEnv, reference: Reference, wanted: Platform | None) -> ImageRecord:
    """Return the image of a tag, of an index the one for a platform. Errors: NotFound."""
    if wanted is None:
        return choose_image(env, str(reference))
    try:
        return choose_image(env, str(reference), wanted)
    except NotFound as error:
        actual = env.store.resolve(str(reference)).platform
        raise NotFound(
            f"image with reference {reference.familiar} was found but does not match the specified "
            f"platform: wanted {format_platform(wanted)}, actual: {format_platform(actual)}"
        ) from error


async def _push_one(
    env: ImagesEnv,
    target: PushTarget,
    image: ImageRecord,
    index: IndexRecord | None,
    progress: ProgressOutput,
    accompany: ManifestHook | None,
) -> PushResult:
    with env.store.holding([*image.blobs, *image.chain_ids, *(index.blobs if index else ())]):
        if index is not None:
            document, media_type = await push_index(env, target, index, progress)
        elif accompany is None and (there := await attested_tag(env, target, image)):
            document, media_type = there
            for diff_id in image.diff_ids:
                progress.report_step("Layer already exists", short_id(diff_id))
        else:
            document, media_type = await _push_blobs(env, target, image, progress)
            if accompany is not None:
                document, media_type = await accompany(target, document, media_type)
        await env.registry.put_manifest(target.reference, media_type, document, target.auth)
    digest = digest_of(document)
    tag = target.reference.tag
    progress.report_message(f"{tag}: digest: {digest} size: {len(document)}")
    progress.report_aux({"Tag": tag, "Digest": digest, "Size": len(document)})
    if env.store.find(image.id) is not None:
        name = str(target.reference.bare().with_digest(digest))
        is_whole = index is not None and all(map(env.store.find, index.images))
        await env.store.put(image, [], [name], index if is_whole else None)
    env.events.publish(
        "image",
        "push",
        target.reference.familiar,
        {**(image.config.Labels or {}), "name": target.reference.familiar_name},
    )
    return PushResult(tag, digest, len(document))


async def _push_blobs(
    env: ImagesEnv, target: PushTarget, image: ImageRecord, progress: ProgressOutput
) -> tuple[bytes, str]:
    """Push all blobs; return the manifest that lists them, and its media type."""
    for diff_id in reversed(image.diff_ids):
        progress.report_step("Preparing", short_id(diff_id))
    kinds = [layer_compression(env, digest) for digest in image.layer_digests]
    source = _source(env, image)
    is_kept = source.manifest is not None and all(kinds)
    config = source.manifest.config.digest if source.manifest and is_kept else image.id
    has_config = await env.registry.blob_size(target.reference, config, target.auth) is not None
    layers = [
        PushedLayer(digest, diff_id, kind, mount_candidates(env, target.reference, digest))
        for digest, diff_id, kind in zip(image.layer_digests, image.diff_ids, kinds, strict=True)
    ]
    # A layer that occurs twice in an image is sent once, under the name of the first.
    unique = {layer.digest: layer for layer in reversed(layers)}
    try:
        async with asyncio.TaskGroup() as group:
            tasks = {
                digest: group.create_task(push_layer(env, target, layer, progress))
                for digest, layer in unique.items()
            }
            if not has_config:
                group.create_task(push_blob(env, target, config))
    except ExceptionGroup as failures:
        raise single(failures) from failures
    if source.manifest is not None and is_kept:
        return source.document, source.manifest.mediaType or OCI_MANIFEST
    is_oci = source.manifest is not None and source.manifest.mediaType != DOCKER_MANIFEST
    manifest = build_manifest(
        (image.id, env.blobs.size(image.id)),
        [tasks[layer.digest].result() for layer in layers],
        [layer.kind or "gzip" for layer in layers],
        is_oci=is_oci,
    )
    return encode_manifest(manifest), manifest.mediaType


def _source(env: ImagesEnv, image: ImageRecord) -> _Source:
    if not image.manifest_digest or not env.blobs.has(image.manifest_digest):
        return _Source()
    document = env.blobs.read(image.manifest_digest)
    manifest = read_manifest(document)
    if not isinstance(manifest, Manifest):
        return _Source()
    if [layer.digest for layer in manifest.layers] != image.layer_digests:
        return _Source()
    return _Source(manifest, document)
