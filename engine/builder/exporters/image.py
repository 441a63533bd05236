"""Make an image of what was built, in the image store."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from contextlib import ExitStack

from msgspec.structs import replace

from api.references import Reference
from engine.builder.env import BuildEnv
from engine.builder.exporters.core.image_config import finished
from engine.builder.exporters.export_cache import with_cache
from engine.builder.exporters.layers import image_layers
from engine.builder.progress.events import IMAGE_EXISTS
from engine.builder.requests import BuiltImage
from engine.core.images.digest import digest_of
from engine.core.images.image_config import encode_config
from engine.core.timestamps import format_utc
from engine.images.events import publish_event
from engine.images.record import ImageRecord
from engine.images.register import LayerBlob, register_image, single_chunk
from engine.images.release import release

_SECOND_NS = 10**9

Say = Callable[[str], None]
"""Shows a line below the step; the one before is done then."""


async def export_image(
    env: BuildEnv, built: BuiltImage, names: Sequence[Reference], say: Say
) -> ImageRecord:
    """Register an image and give it its names; one that is there already only gets the names.

    Errors:  Conflict (the base image was removed meanwhile), NoSpaceLeft, Internal; no image, blob
             or name is left then.
    """
    images = env.images
    say("exporting layers")
    known = _known_diff_ids(env, built.layers)
    image = None
    if known is not None:
        image = images.store.find(digest_of(await _document(env, built, known)))
    if image is None:
        image = await _register(env, built)
        publish_event(images, "create", image)
    else:
        say(IMAGE_EXISTS)
    say(f"writing image {image.id}")
    for name in names:
        say(f"naming to {name}")
        image = replace(image, tagged_ns=images.clock.now_ns())
        await images.store.tag(str(name), image)
        publish_event(images, "tag", image, name.familiar)
    return image


async def _register(env: BuildEnv, built: BuiltImage) -> ImageRecord:
    images = env.images
    blobs: list[str] = []
    chains: list[str] = []
    try:
        with ExitStack() as held:
            found = await image_layers(env, built.layers, held)
            blobs += [blob.digest for _, blob in found]
            chains += [layer.chain_id for layer, _ in found]
            config_digest = await write_config(env, built, [blob for _, blob in found], held)
            blobs.append(config_digest)
            layers = [layer for layer, _ in found]
            digests = [blob.digest for _, blob in found]
            return await register_image(images, config_digest, "", layers, digests, [])
    except BaseException:
        await release(images, blobs, chains)
        raise


async def write_config(
    env: BuildEnv, built: BuiltImage, layers: Sequence[LayerBlob], held: ExitStack
) -> str:
    """Store the configuration of an image with these layers; return its digest."""
    images = env.images
    document = await _document(env, built, [blob.diff_id for blob in layers])
    digest, _ = await images.blobs.ingest(single_chunk(document))
    held.enter_context(images.store.holding([digest]))
    return digest


def _known_diff_ids(env: BuildEnv, tree: Sequence[str]) -> list[str] | None:
    """Return the diff ids of a tree's layers; None where one was never packed."""
    found = []
    for layer_id in tree:
        record = env.cache.get(layer_id)
        known = env.images.store.layer(layer_id)
        diff_id = record.diff_id if record else known.diff_id if known else ""
        if not diff_id:
            return None
        found.append(diff_id)
    return found


async def _document(env: BuildEnv, built: BuiltImage, diff_ids: Sequence[str]) -> bytes:
    records = [env.cache.get(each) for each in built.layers]
    made = [_utc(record.created_ns) if record else "" for record in records]
    epoch_s = built.target.epoch_s
    epoch = "" if epoch_s is None else _utc(epoch_s * _SECOND_NS)
    # In a thread: an image may have thousands of history entries and ports.
    document = await asyncio.to_thread(
        lambda: encode_config(finished(built.target.config, diff_ids, made, epoch))
    )
    if built.has_inline_cache:
        return with_cache(env, built.layers, diff_ids, document)
    return document


def _utc(moment_ns: int) -> str:
    return f"{format_utc(moment_ns)}Z"
