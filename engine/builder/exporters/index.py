"""Make an index of what was built: images for several platforms, and their attestations."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import ExitStack

from msgspec.structs import replace

from api.references import Reference
from engine.builder.attestations.attest_image import Attester
from engine.builder.attestations.core.manifest import annotate_manifest
from engine.builder.env import BuildEnv
from engine.builder.exporters.compression import GZIP, packed
from engine.builder.exporters.image import Say, export_image
from engine.builder.plan.export_options import index_annotations, manifest_annotations
from engine.builder.requests import BuildResult
from engine.core.images.platform import matches_platform
from engine.images.create_index import IndexSpec, PlatformImage, create_index, store_document
from engine.images.env import ImagesEnv
from engine.images.events import publish_event
from engine.images.manifests import manifest_of
from engine.images.record import ImageRecord, IndexRecord
from engine.images.release import release
from engine.images.tag_index import rollback_on_failure, tag_index
from engine.images.upload import layer_compression


async def export_index(
    env: BuildEnv,
    built: BuildResult,
    names: Sequence[Reference],
    say: Say,
    attributes: Mapping[str, str],
    *,
    attested: bool,
) -> IndexRecord:
    """Register the images of a build, and let the names mean an index of them.

    An index says what layers are like in a registry, so that they are compressed now.
    Errors:  as `export_image`, and InvalidArgument (attestations); nothing new is left then.
    """
    images = env.images
    async with rollback_on_failure(images):
        with ExitStack() as held:
            known, listed = _known_forms(images), []
            for each in built.images:
                image = await export_image(env, each, (), say)
                held.enter_context(images.store.holding([image.id]))
                image = await _as_sent(env, image, known, held)
                annotations = manifest_annotations(attributes, each.target.platform)
                listed.append(await with_annotations(images, image, annotations, held))
            index = await index_of(env, built, listed, names, held, attributes, attested=attested)
            say(f"exporting manifest list {index.descriptor.digest}")
            image = await tag_index(images, index, list(map(str, names)))
            for name in names:
                say(f"naming to {name}")
                publish_event(images, "tag", image, name.familiar)
    await release(images, [], [])
    return index


async def index_of(
    env: BuildEnv,
    built: BuildResult,
    listed: Sequence[ImageRecord],
    names: Sequence[Reference],
    held: ExitStack,
    attributes: Mapping[str, str],
    *,
    attested: bool,
) -> IndexRecord:
    """Return an index of a build's images, with their blobs as `listed` has them.

    Errors:  InvalidArgument (what a generator of attestations wrote), NoSpaceLeft, Internal.
    """
    parts = []
    for image, each in zip(listed, built.images, strict=True):
        spoken = []
        if attested:
            spoken.append(await Attester(env, built, each, names).store(image, held))
        parts.append(PlatformImage(image=image, platform=each.target.platform, attestations=spoken))
    images = env.images
    own = next(
        (each for each in parts if matches_platform(each.platform, images.platform)), parts[0]
    )
    order = IndexSpec(image=own.image.id, parts=parts, annotations=index_annotations(attributes))
    return await create_index(images, order, held)


async def with_annotations(
    images: ImagesEnv, image: ImageRecord, annotations: Mapping[str, str], held: ExitStack
) -> ImageRecord:
    """Return the image with an annotated manifest, which `held` keeps in the blob store."""
    if not annotations:
        return image
    document = annotate_manifest(manifest_of(images, image)[1], annotations)
    return replace(image, manifest_digest=await store_document(images, document, held))


async def _as_sent(
    env: BuildEnv, image: ImageRecord, known: Mapping[str, str], held: ExitStack
) -> ImageRecord:
    """Return an image with compressed layers. `known` are such layers by their diff ids."""
    images, layers = env.images, []
    for digest, diff_id in zip(image.layer_digests, image.diff_ids, strict=True):
        here = known.get(diff_id)
        forms = [here] if here else await packed(env, digest, GZIP, held)
        held.enter_context(images.store.holding(forms))
        images.store.indexes.loose.update(forms)
        layers.append(forms[-1])
    return replace(image, layer_digests=layers, manifest_digest="")


def _known_forms(images: ImagesEnv) -> dict[str, str]:
    """Return the layers that indexes list, by diff id, as they are in a registry."""
    found: dict[str, str] = {}
    for index in images.store.indexes.all().values():
        for entry in index.entries:
            image = images.store.find(entry.image)
            found |= dict(zip(image.diff_ids if image else (), entry.layers, strict=False))
    return {diff_id: each for diff_id, each in found.items() if layer_compression(images, each)}
