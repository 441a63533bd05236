"""Load images from an archive: docker-archive (manifest.json) or OCI layout (index.json)."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import ExitStack
from dataclasses import dataclass

from engine.images.add_platform import merge_index
from engine.images.archive_plan import PlannedImage, PlannedIndex, plan_archive
from engine.images.core.image_config import MAX_CONFIG_BYTES, chain_ids, parse_image_config
from engine.images.core.platform import format_platform, matches_platform
from engine.images.env import ImagesEnv
from engine.images.events import publish_event
from engine.images.layer_compression import has_legacy_compression
from engine.images.ports import StagedArchive
from engine.images.progress import NO_PROGRESS, ProgressOutput
from engine.images.record import ImageRecord, IndexEntry
from engine.images.register import LayerBlob, register_image, unpack_layers
from engine.images.release import release
from engine.images.tag import rollback_on_failure, tag_index
from skep.api.errors import InvalidArgument, NotFound
from skep.api.ids import short_id
from skep.api.references import parse_normalized
from skep.registry.core.digest import layout_blob_path
from skep.registry.core.manifest import OciPlatform


@dataclass(frozen=True, slots=True)
class LoadedImage:
    """A loaded image, with the normalized references that the archive gave it."""

    image: ImageRecord
    references: Sequence[str]


async def load(
    env: ImagesEnv,
    chunks: AsyncIterator[bytes],
    platforms: Sequence[OciPlatform] = (),
    progress: ProgressOutput = NO_PROGRESS,
) -> AsyncIterator[LoadedImage]:
    """Load the images of an archive, and yield each image once it is registered.

    The archive is unpacked while it arrives; a rejected archive leaves no files behind.
    Errors:  InvalidArgument (malformed archive, wrong digests), Internal (disk).
    """
    staging = await env.blobs.stage(chunks)
    try:
        plan = plan_archive(staging, env.platform, platforms)
        env.check_names(parse_normalized(name) for planned in plan for name in planned.references)
        for planned in plan:
            _check_platform(staging, planned, platforms)
            if planned.index is None:
                image = await _load_image(env, staging, planned, progress)
            else:
                image = await _load_index(env, staging, planned, planned.index, progress)
            publish_event(env, "load", image)
            yield LoadedImage(image, tuple(planned.references))
    finally:
        await staging.discard()


def _check_platform(
    staging: StagedArchive, planned: PlannedImage, requested: Sequence[OciPlatform]
) -> None:
    """Reject an image that matches none of the requested platforms. Errors: NotFound."""
    actual = parse_image_config(staging.read(planned.config, MAX_CONFIG_BYTES)).platform
    if requested and not any(matches_platform(actual, platform) for platform in requested):
        name = planned.references[0] if planned.references else planned.config
        raise NotFound(
            f"image {name} was found but its platform ({format_platform(actual)}) does not "
            f"match the specified platform ({', '.join(map(format_platform, requested))})"
        )


async def _load_image(
    env: ImagesEnv, staging: StagedArchive, planned: PlannedImage, progress: ProgressOutput
) -> ImageRecord:
    config = parse_image_config(staging.read(planned.config, MAX_CONFIG_BYTES))
    diff_ids = config.rootfs.diff_ids
    if len(diff_ids) != len(planned.layers):
        raise InvalidArgument(
            f"invalid manifest, layers length mismatch: expected {len(planned.layers)}, "
            f"got {len(diff_ids)}"
        )
    blobs = [
        LayerBlob(staging.digest(name), diff_id)
        for name, diff_id in zip(planned.layers, diff_ids, strict=True)
    ]
    members = [planned.config, *planned.layers, *filter(None, [planned.manifest])]
    digests = [staging.digest(name) for name in members]
    chains = chain_ids(diff_ids)
    try:
        with env.store.holding([*digests, *diff_ids, *chains]):
            for name in members:
                await staging.commit(name)
            report_progress = _create_progress_callback(staging, planned, diff_ids, progress)
            layers = await unpack_layers(env, blobs, report_progress)
            image = await register_image(
                env,
                digests[0],
                staging.digest(planned.manifest) if planned.manifest else "",
                layers,
                [await _ensure_pushable(env, blob) for blob in blobs],
                planned.references,
            )
    except BaseException:
        await release(env, [*digests, *diff_ids], chains)
        raise
    await release(env, {blob.digest for blob in blobs} - {*image.layer_digests}, ())
    return image


async def _ensure_pushable(env: ImagesEnv, blob: LayerBlob) -> str:
    """Decompress a bzip2 or xz layer, which registries reject; return the digest to use."""
    if not has_legacy_compression(env, blob):
        return blob.digest
    digest, _ = await env.blobs.ingest_uncompressed(env.blobs.chunks(blob.digest))
    return digest


async def _load_index(
    env: ImagesEnv,
    staging: StagedArchive,
    planned: PlannedImage,
    index: PlannedIndex,
    progress: ProgressOutput,
) -> ImageRecord:
    """Load all entries of an index, then tag it. Return the image for this host's platform."""
    members = [layout_blob_path(index.descriptor.digest)]
    members += [name for entry in index.entries for name in entry.members]
    digests = [staging.digest(name) for name in members]
    entries = []
    async with rollback_on_failure(env, digests):
        for name in members:
            await staging.commit(name)
        for entry in index.entries:
            manifest, config, *layers = entry.members
            image_id = ""
            if entry.is_image:
                planned_image = PlannedImage(config, layers, (), manifest)
                image_id = (await _load_image(env, staging, planned_image, progress)).id
            blobs = [staging.digest(name) for name in entry.members]
            entries.append(IndexEntry(descriptor=entry.descriptor, blobs=blobs, image=image_id))
        with ExitStack() as holds:
            record = merge_index(env, index.descriptor, entries, planned.references, holds)
            return await tag_index(env, record, planned.references)


def _create_progress_callback(
    staging: StagedArchive, planned: PlannedImage, diff_ids: Sequence[str], progress: ProgressOutput
) -> Callable[[int, int], None]:
    """Return a progress callback that takes a layer's position and the bytes read so far."""
    sizes = [staging.size(name) for name in planned.layers]
    layer_ids = [short_id(diff_id) for diff_id in diff_ids]

    def report(index: int, count: int) -> None:
        size = sizes[index]
        progress.report_bytes("Loading layer", layer_ids[index], min(count, size), size)

    return report
