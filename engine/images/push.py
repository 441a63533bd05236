"""Push images to a registry."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import ExitStack
from dataclasses import dataclass

from msgspec.structs import replace

from engine.images.core.index_document import attested_digest
from engine.images.core.platform import format_platform
from engine.images.core.push_plan import build_manifest, encode_manifest, find_repository_references
from engine.images.env import ImagesEnv
from engine.images.progress import NO_PROGRESS, ProgressOutput
from engine.images.push_index import push_index, reduce_index
from engine.images.record import ImageRecord, IndexRecord
from engine.images.register import with_registry_manifest
from engine.images.select_platform import choose_image, with_index_blobs
from engine.images.upload import (
    LayerToPush,
    PushTarget,
    detect_layer_compression,
    find_mount_candidates,
    push_blob,
    push_layer,
)
from skep.api.errors import InvalidArgument, NotFound, SkepError
from skep.api.ids import short_id
from skep.api.references import Reference, parse_normalized
from skep.api.types.registry import AuthConfig
from skep.process.tasks import unwrap_group
from skep.registry.core.digest import digest_of
from skep.registry.core.manifest import (
    DOCKER_MANIFEST,
    INDEX_MEDIA_TYPES,
    OCI_MANIFEST,
    ImageIndex,
    Manifest,
    OciPlatform,
    parse_manifest,
)


class NoLocalImage(NotFound):
    """No local image has a reference in this repository."""

    def __init__(self, reference: Reference) -> None:
        name = reference.familiar_name
        super().__init__(f"An image does not exist locally with the tag: {name}")


class NoSuchTag(NotFound):
    """The repository has no such local tag."""

    def __init__(self, reference: Reference) -> None:
        super().__init__(f"tag does not exist: {reference.familiar}")


ManifestHook = Callable[[PushTarget, bytes, str], Awaitable[tuple[bytes, str]]]
"""Called with an image's manifest and its media type, after the blobs are pushed. It may push
further blobs, and returns the document and media type to push in place of the manifest."""


@dataclass(frozen=True, slots=True)
class PushResult:
    """A pushed tag, with the digest and size of its manifest."""

    tag: str
    digest: str
    size: int


@dataclass(frozen=True, slots=True)
class _OriginalManifest:
    """An image's original manifest; empty if it is missing or does not match the stored blobs."""

    manifest: Manifest | None = None
    document: bytes = b""


async def push(
    env: ImagesEnv,
    name: str,
    tag: str,
    platform: OciPlatform | None,
    auth: AuthConfig | None,
    progress: ProgressOutput = NO_PROGRESS,
    manifest_hook: ManifestHook | None = None,
) -> list[PushResult]:
    """Push a tag, or all tags of the repository if neither `name` nor `tag` specifies a tag.

    Errors:  InvalidArgument, NotFound, Internal (the registry is unreachable or returns an error).
    """
    base_reference = parse_normalized(name)
    if tag:
        base_reference = base_reference.bare().with_tag(tag)
    if base_reference.digest:
        raise InvalidArgument("cannot push a digest reference")
    await env.check_registry(base_reference.domain)
    progress.report_message(f"The push refers to repository [{base_reference.name}]")
    names = find_repository_references(base_reference, env.store.by_reference())
    if not names:
        raise NoLocalImage(base_reference)
    results = []
    for reference in [base_reference] if base_reference.tag else [ref for ref in names if ref.tag]:
        if env.store.get_image_id(str(reference)) is None:
            raise NoSuchTag(reference)
        image = _select_image(env, reference, platform)
        index = env.store.indexes.get(str(reference))
        image, target = with_index_blobs(image, index), PushTarget(reference, auth)
        with ExitStack() as holds:
            if platform:
                index = None
            elif index and index.is_partial:
                index = await reduce_index(env, index, progress, holds)
            results.append(await _push_one(env, target, image, index, progress, manifest_hook))
    return results


def _select_image(
    env: ImagesEnv, reference: Reference, requested: OciPlatform | None
) -> ImageRecord:
    """Return the image of a tag; for an index, the image for a platform. Errors: NotFound."""
    if requested is None:
        return choose_image(env, str(reference))
    try:
        return choose_image(env, str(reference), requested)
    except NotFound as error:
        actual = env.store.resolve(str(reference)).platform
        raise NotFound(
            f"image with reference {reference.familiar} was found but does not match the specified "
            f"platform: wanted {format_platform(requested)}, actual: {format_platform(actual)}"
        ) from error


async def _push_one(
    env: ImagesEnv,
    target: PushTarget,
    image: ImageRecord,
    index: IndexRecord | None,
    progress: ProgressOutput,
    manifest_hook: ManifestHook | None,
) -> PushResult:
    with env.store.holding([*image.blobs, *image.chain_ids, *(index.blobs if index else ())]):
        if index is not None:
            document, media_type = await push_index(env, target, index, progress)
        elif manifest_hook is None and (
            attested := await _fetch_attested_index(env, target, image, progress)
        ):
            document, media_type = attested
            for diff_id in image.diff_ids:
                progress.report_step("Layer already exists", short_id(diff_id))
        else:
            document, media_type = await _push_blobs(env, target, image, progress)
            if manifest_hook is not None:
                document, media_type = await manifest_hook(target, document, media_type)
        await env.registry.put_manifest(target.reference, media_type, document, target.auth)
    digest = digest_of(document)
    tag = target.reference.tag
    progress.report_message(f"{tag}: digest: {digest} size: {len(document)}")
    progress.report_aux({"Tag": tag, "Digest": digest, "Size": len(document)})
    with ExitStack() as holds:
        if media_type not in INDEX_MEDIA_TYPES and env.store.find(image.id):
            image = await with_registry_manifest(env, image, document, digest, holds)
        if (stored := env.store.find(image.id)) is not None:
            name = str(target.reference.bare().with_digest(digest))
            has_all_images = index is not None and all(map(env.store.find, index.images))
            stored = replace(stored, registry_manifests=image.registry_manifests)
            await env.store.put(stored, [], [name], index if has_all_images else None)
    env.events.publish(
        "image",
        "push",
        target.reference.familiar,
        {**(image.config.Labels or {}), "name": target.reference.familiar_name},
        env.event_owner,
    )
    return PushResult(tag, digest, len(document))


async def _push_blobs(
    env: ImagesEnv, target: PushTarget, image: ImageRecord, progress: ProgressOutput
) -> tuple[bytes, str]:
    """Push all blobs; return the manifest that lists them, and its media type."""
    for diff_id in reversed(image.diff_ids):
        progress.report_step("Preparing", short_id(diff_id))
    compressions = [detect_layer_compression(env, digest) for digest in image.layer_digests]
    original = _read_original_manifest(env, image)
    reuse_manifest = original.manifest is not None and all(compressions)
    config_digest = (
        original.manifest.config.digest if original.manifest and reuse_manifest else image.id
    )
    registry_has_config = (
        await env.registry.blob_size(target.reference, config_digest, target.auth) is not None
    )
    layers = [
        LayerToPush(
            digest, diff_id, compression, find_mount_candidates(env, target.reference, digest)
        )
        for digest, diff_id, compression in zip(
            image.layer_digests, image.diff_ids, compressions, strict=True
        )
    ]
    # A layer that occurs twice in an image is sent once, and reported under its first diff id.
    unique_layers = {layer.digest: layer for layer in reversed(layers)}
    try:
        async with asyncio.TaskGroup() as group:
            tasks = {
                digest: group.create_task(push_layer(env, target, layer, progress))
                for digest, layer in unique_layers.items()
            }
            if not registry_has_config:
                group.create_task(push_blob(env, target, config_digest))
    except ExceptionGroup as failures:
        raise unwrap_group(failures) from failures
    if original.manifest is not None and reuse_manifest:
        return original.document, original.manifest.mediaType or OCI_MANIFEST
    is_oci = original.manifest is not None and original.manifest.mediaType != DOCKER_MANIFEST
    manifest = build_manifest(
        (image.id, env.blobs.size(image.id)),
        [tasks[layer.digest].result() for layer in layers],
        [layer.compression or "gzip" for layer in layers],
        is_oci=is_oci,
    )
    return encode_manifest(manifest), manifest.mediaType


def _read_original_manifest(env: ImagesEnv, image: ImageRecord) -> _OriginalManifest:
    if not image.manifest_digest or not env.blobs.has(image.manifest_digest):
        return _OriginalManifest()
    document = env.blobs.read(image.manifest_digest)
    manifest = parse_manifest(document)
    if not isinstance(manifest, Manifest):
        return _OriginalManifest()
    if [layer.digest for layer in manifest.layers] != image.layer_digests:
        return _OriginalManifest()
    return _OriginalManifest(manifest, document)


async def _fetch_attested_index(
    env: ImagesEnv, target: PushTarget, image: ImageRecord, progress: ProgressOutput
) -> tuple[bytes, str] | None:
    """Fetch the remote tag's index if it lists only this image and its attestations.

    Returns the index document and its media type, or None if the tag points to anything else. Older
    versions of buildx push the result of a build a second time, and that push would otherwise
    replace the index and drop the attestations.
    """
    prefix = f"{target.reference.bare()}@"
    repo_digests = [name for name in env.store.references(image.id) if name.startswith(prefix)]
    if not repo_digests:
        return None
    try:
        fetched = await env.registry.manifest(target.reference, target.auth)
        index = parse_manifest(fetched.document)
    except (NotFound, InvalidArgument):
        return None
    except SkepError as error:
        progress.report_message(f"Cannot look for attestations to keep: {error.message}")
        return None
    if prefix + fetched.digest not in repo_digests or not isinstance(index, ImageIndex):
        return None
    images = [manifest for manifest in index.manifests if not attested_digest(manifest)]
    is_attested_image = len(images) == 1 and len(index.manifests) > 1
    return (fetched.document, fetched.media_type) if is_attested_image else None
