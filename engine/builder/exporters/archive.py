"""`--output type=docker` and `type=oci`: send an image archive to the client."""

from __future__ import annotations

import base64
from collections.abc import Sequence
from contextlib import ExitStack

import msgspec

from engine.builder.attestations.attest import needs_attestations
from engine.builder.client import BuildClient
from engine.builder.env import BuildEnv
from engine.builder.exporters.image import ReportStatus, write_config
from engine.builder.exporters.index import annotate_image, create_build_index
from engine.builder.exporters.layers import (
    GZIP,
    convert_blob,
    parse_compression,
    prepare_image_layers,
)
from engine.builder.plan.export_options import (
    get_index_annotations,
    get_manifest_annotations,
    parse_bool_attribute,
)
from engine.builder.requests import BuildResult, BuiltImage, Export
from engine.builder.sources.blob_stores import open_client_store
from engine.images.env import ImagesEnv
from engine.images.layer_compression import select_layers_to_decompress
from engine.images.manifests import get_manifest
from engine.images.record import ImageRecord
from engine.images.release import release
from engine.images.save import SavedImage, select_index, write_archive
from engine.images.upload import StoredBlobSource
from skep.api.errors import Unsupported
from skep.api.references import Reference
from skep.registry.core.manifest import Descriptor

_STORE_NAME = "export"  # the name of the client's content store


async def export_archive(
    env: BuildEnv,
    result: BuildResult,
    names: Sequence[Reference],
    exporter: Export,
    client: BuildClient,
    report: ReportStatus,
) -> dict[str, str]:
    """Send the archive to the client, and return the exporter response.

    The `compression` attribute is gzip or uncompressed; the default is gzip unless all layers are
    uncompressed. With `tar=false`, the client receives an OCI layout directory instead.

    Errors:  Unsupported, InvalidArgument, Conflict, NoSpaceLeft, and any error from the client.
    """
    compression = parse_compression(exporter.attributes)
    if exporter.kind == "docker" and len(result.images) > 1:
        raise Unsupported("docker exporter does not currently support exporting manifest lists")
    images = env.images
    blobs: list[str] = []
    try:
        with ExitStack() as leases:
            report("exporting layers")
            records = []
            for built_image in result.images:
                image = await _create_image(env, built_image, compression, leases, blobs)
                annotations = get_manifest_annotations(
                    exporter.attributes, built_image.target.platform
                )
                records.append(await annotate_image(images, image, annotations, leases))
            for image in records:
                descriptor, _ = get_manifest(images, image)
                report(f"exporting manifest {descriptor.digest}")
                report(f"exporting config {image.id}")
            saved_image = SavedImage(records[0], list(names))
            with_attestations = needs_attestations(
                result, exporter.attributes, include_default=False
            )
            if with_attestations or len(records) > 1 or get_index_annotations(exporter.attributes):
                index = await create_build_index(
                    env,
                    result,
                    records,
                    names,
                    leases,
                    exporter.attributes,
                    with_attestations=with_attestations,
                )
                saved_image.image = next(record for record in records if record.id == index.image)
                saved_image.index, descriptor = select_index(images, index), index.descriptor
                report(f"exporting manifest list {descriptor.digest}")
            if parse_bool_attribute(exporter.attributes, "tar") is not False:
                report("sending tarball")
                await client.send_tar(exporter.index, write_archive(images, [saved_image]))
            else:
                report("copying files")
                await _write_layout(images, saved_image, client)
    finally:
        await release(images, blobs, [])
    return to_exporter_response(saved_image.image.id, descriptor, names)


async def _create_image(
    env: BuildEnv, built_image: BuiltImage, compression: str, leases: ExitStack, blobs: list[str]
) -> ImageRecord:
    """Return an unregistered image with the given compression; append its digests to `blobs`."""
    layers = [blob for _, blob in await prepare_image_layers(env, built_image.layers, leases)]
    config_digest = await write_config(env, built_image, layers, leases)
    blobs.append(config_digest)
    if not compression and select_layers_to_decompress(env.images, layers):
        compression = GZIP  # archive readers expect all layers to use the same compression
    conversions = [await convert_blob(env, layer.digest, compression, leases) for layer in layers]
    blobs += [digest for digests in conversions for digest in digests]
    diff_ids = [layer.diff_id for layer in layers]
    return ImageRecord(
        id=config_digest, layer_digests=[digests[-1] for digests in conversions], diff_ids=diff_ids
    )


def to_exporter_response(
    image_id: str, descriptor: Descriptor, names: Sequence[Reference]
) -> dict[str, str]:
    """Return the exporter response for an exported manifest or index."""
    return {
        "containerimage.config.digest": image_id,
        "containerimage.digest": descriptor.digest,
        "containerimage.descriptor": base64.b64encode(msgspec.json.encode(descriptor)).decode(),
        **({"image.name": ",".join(map(str, names))} if names else {}),
    }


async def _write_layout(images: ImagesEnv, saved_image: SavedImage, client: BuildClient) -> None:
    """Write an image to the client's OCI layout directory. The client tags the image itself."""
    store = open_client_store(images, client, _STORE_NAME)
    registry, reference = store.images.registry, store.reference
    for digest in sorted(saved_image.blobs):
        if await registry.blob_size(reference, digest, None) is None:
            await registry.upload(reference, StoredBlobSource(images, digest, lambda _: None), None)
    if saved_image.index:
        media_type, document = saved_image.index.descriptor.mediaType, saved_image.index.document
    else:
        descriptor, document = get_manifest(images, saved_image.image)
        media_type = descriptor.mediaType
    await registry.put_manifest(reference, media_type, document, None)
