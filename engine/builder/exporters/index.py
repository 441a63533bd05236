"""Export an image index: images for several platforms, and their attestations."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack

from msgspec.structs import replace

from engine.builder.attestations.attest_image import Attester
from engine.builder.attestations.core.manifest import annotate_manifest
from engine.builder.env import BuildEnv
from engine.builder.exporters.image import ReportStatus, export_image
from engine.builder.exporters.layers import GZIP, convert_blob
from engine.builder.plan.export_options import get_index_annotations, get_manifest_annotations
from engine.builder.requests import BuildResult
from engine.images.core.platform import matches_platform
from engine.images.create_index import IndexSpec, PlatformImage, create_index, store_document
from engine.images.env import ImagesEnv
from engine.images.events import publish_event
from engine.images.manifests import get_manifest
from engine.images.record import ImageRecord, IndexRecord
from engine.images.release import release
from engine.images.tag import rollback_on_failure, tag_index
from engine.images.upload import detect_layer_compression
from skep.api.references import Reference


async def export_index(
    env: BuildEnv,
    result: BuildResult,
    names: Sequence[Reference],
    report: ReportStatus,
    attributes: Mapping[str, str],
    *,
    with_attestations: bool,
    name_by_digest: Callable[[str], Sequence[Reference]] = lambda _digest: (),
) -> IndexRecord:
    """Register a build's images, create an index of them, and tag the index with `names`.

    `name_by_digest` returns further names, which depend on the index's digest.
    The layers are compressed now, because the index pins the digests that a registry will see.

    Errors:  see `export_image`; also InvalidArgument (attestations). A failure is rolled back.
    """
    images = env.images
    async with rollback_on_failure(images):
        with ExitStack() as leases:
            blob_by_diff_id, records = _find_compressed_blobs(images), []
            for built_image in result.images:
                image = await export_image(env, built_image, (), report)
                leases.enter_context(images.store.holding([image.id]))
                image = await _compress_layers(env, image, blob_by_diff_id, leases)
                annotations = get_manifest_annotations(attributes, built_image.target.platform)
                records.append(await annotate_image(images, image, annotations, leases))
            index = await create_build_index(
                env, result, records, names, leases, attributes, with_attestations=with_attestations
            )
            report(f"exporting manifest list {index.descriptor.digest}")
            names = [*names, *name_by_digest(index.descriptor.digest)]
            image = await tag_index(images, index, list(map(str, names)))
            for name in names:
                report(f"naming to {name}")
                publish_event(images, "tag", image, name.familiar)
    await release(images, [], [])
    return index


async def create_build_index(
    env: BuildEnv,
    result: BuildResult,
    records: Sequence[ImageRecord],
    names: Sequence[Reference],
    leases: ExitStack,
    attributes: Mapping[str, str],
    *,
    with_attestations: bool,
) -> IndexRecord:
    """Create an index of a build's images. `records` holds the exported record of each image.

    Errors:  InvalidArgument (invalid output of the SBOM scanner), NoSpaceLeft, Internal.
    """
    platform_images = []
    for image, built_image in zip(records, result.images, strict=True):
        attestations = []
        if with_attestations:
            attestations.append(
                await Attester(env, result, built_image, names).store(image, leases)
            )
        platform_images.append(
            PlatformImage(
                image=image, platform=built_image.target.platform, attestations=attestations
            )
        )
    images = env.images
    native = (item for item in platform_images if matches_platform(item.platform, images.platform))
    default_image = next(native, platform_images[0])
    spec = IndexSpec(
        image=default_image.image.id,
        platform_images=platform_images,
        annotations=get_index_annotations(attributes),
    )
    return await create_index(images, spec, leases)


async def annotate_image(
    images: ImagesEnv, image: ImageRecord, annotations: Mapping[str, str], leases: ExitStack
) -> ImageRecord:
    """Return the image with an annotated manifest, which `leases` keeps in the blob store."""
    if not annotations:
        return image
    document = annotate_manifest(get_manifest(images, image)[1], annotations)
    return replace(image, manifest_digest=await store_document(images, document, leases))


async def _compress_layers(
    env: BuildEnv, image: ImageRecord, blob_by_diff_id: Mapping[str, str], leases: ExitStack
) -> ImageRecord:
    """Return the image with compressed layers. `blob_by_diff_id` holds reusable blobs."""
    images, layers = env.images, []
    for digest, diff_id in zip(image.layer_digests, image.diff_ids, strict=True):
        existing = blob_by_diff_id.get(diff_id)
        digests = [existing] if existing else await convert_blob(env, digest, GZIP, leases)
        leases.enter_context(images.store.holding(digests))
        images.store.indexes.gc_candidates.update(digests)
        layers.append(digests[-1])
    return replace(image, layer_digests=layers, manifest_digest="")


def _find_compressed_blobs(images: ImagesEnv) -> dict[str, str]:
    """Map diff IDs to the digests of the compressed layer blobs in existing indexes."""
    blobs: dict[str, str] = {}
    for index in images.store.indexes.all().values():
        for entry in index.entries:
            image = images.store.find(entry.image)
            blobs |= dict(zip(image.diff_ids if image else (), entry.layers, strict=False))
    return {
        diff_id: digest
        for diff_id, digest in blobs.items()
        if detect_layer_compression(images, digest)
    }
