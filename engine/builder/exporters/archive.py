"""Send what was built as an image archive to the client, as `docker save` makes one."""

from __future__ import annotations

import base64
from collections.abc import Sequence
from contextlib import ExitStack

import msgspec

from api.errors import Unsupported
from api.references import Reference
from engine.builder.attestations.attest import needs_attestations
from engine.builder.client import BuildClient
from engine.builder.env import BuildEnv
from engine.builder.exporters.compression import GZIP, packed, packing_of
from engine.builder.exporters.image import Say, write_config
from engine.builder.exporters.index import index_of, with_annotations
from engine.builder.exporters.layers import image_layers
from engine.builder.plan.export_options import (
    index_annotations,
    manifest_annotations,
    parse_bool_attribute,
)
from engine.builder.requests import BuildResult, BuiltImage, Export
from engine.builder.sources.blob_stores import open_client_store
from engine.core.images.manifest import Descriptor
from engine.images.env import ImagesEnv
from engine.images.layer_compression import layers_to_decompress
from engine.images.manifests import manifest_of
from engine.images.record import ImageRecord
from engine.images.release import release
from engine.images.save import SavedImage, saved_index, write_archive
from engine.images.upload import StoredBlobSource

_FOLDER = "export"  # as clients call it


async def export_archive(
    env: BuildEnv,
    built: BuildResult,
    names: Sequence[Reference],
    asked: Export,
    client: BuildClient,
    say: Say,
) -> dict[str, str]:
    """Return the exporter's response, once the client has the archive.

    Attributes: `compression` gzip or uncompressed; the default is gzip unless all layers are
    uncompressed. With `tar=false` the client has a folder for its members instead.
    Errors:  Unsupported, InvalidArgument, Conflict, NoSpaceLeft, and the client's own.
    """
    packing = packing_of(asked.attributes)
    if asked.kind == "docker" and len(built.images) > 1:
        raise Unsupported("docker exporter does not currently support exporting manifest lists")
    images = env.images
    made: list[str] = []
    try:
        with ExitStack() as held:
            say("exporting layers")
            listed = []
            for each in built.images:
                image = await _image(env, each, packing, held, made)
                annotations = manifest_annotations(asked.attributes, each.target.platform)
                listed.append(await with_annotations(images, image, annotations, held))
            for image in listed:
                descriptor, _ = manifest_of(images, image)
                say(f"exporting manifest {descriptor.digest}")
                say(f"exporting config {image.id}")
            choice = SavedImage(listed[0], list(names))
            attested = needs_attestations(built, asked.attributes, include_default=False)
            if attested or len(listed) > 1 or index_annotations(asked.attributes):
                index = await index_of(
                    env, built, listed, names, held, asked.attributes, attested=attested
                )
                choice.image = next(each for each in listed if each.id == index.image)
                choice.index, descriptor = saved_index(images, index), index.descriptor
                say(f"exporting manifest list {descriptor.digest}")
            if parse_bool_attribute(asked.attributes, "tar") is not False:
                say("sending tarball")
                await client.send_tar(asked.index, write_archive(images, [choice]))
            else:
                say("copying files")
                await _to_folder(images, choice, client)
    finally:
        await release(images, made, [])
    return described(choice.image.id, descriptor, names)


async def _image(
    env: BuildEnv, built: BuiltImage, packing: str, held: ExitStack, made: list[str]
) -> ImageRecord:
    """Return an image that is in no store, its layers in the wanted form; `made` gets its blobs."""
    layers = [blob for _, blob in await image_layers(env, built.layers, held)]
    config = await write_config(env, built, layers, held)
    made.append(config)
    if not packing and layers_to_decompress(env.images, layers):
        packing = GZIP  # readers of archives take all layers to have one form
    forms = [await packed(env, each.digest, packing, held) for each in layers]
    made += [digest for each in forms for digest in each]
    diff_ids = [layer.diff_id for layer in layers]
    return ImageRecord(id=config, layer_digests=[each[-1] for each in forms], diff_ids=diff_ids)


def described(image_id: str, descriptor: Descriptor, names: Sequence[Reference]) -> dict[str, str]:
    """Return what clients are told of a manifest or an index that was exported."""
    return {
        "containerimage.config.digest": image_id,
        "containerimage.digest": descriptor.digest,
        "containerimage.descriptor": base64.b64encode(msgspec.json.encode(descriptor)).decode(),
        **({"image.name": ",".join(map(str, names))} if names else {}),
    }


async def _to_folder(images: ImagesEnv, choice: SavedImage, client: BuildClient) -> None:
    """Put an image into a folder of the client that is an OCI layout; the client gives it names."""
    place = open_client_store(images, client, _FOLDER)
    registry, reference = place.images.registry, place.reference
    for digest in sorted(choice.blobs):
        if await registry.blob_size(reference, digest, None) is None:
            await registry.upload(reference, StoredBlobSource(images, digest, lambda _: None), None)
    if choice.index:
        kind, document = choice.index.descriptor.mediaType, choice.index.document
    else:
        descriptor, document = manifest_of(images, choice.image)
        kind = descriptor.mediaType
    await registry.put_manifest(reference, kind, document, None)
