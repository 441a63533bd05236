"""The image exporter: register a built image in the image store."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from contextlib import ExitStack

from msgspec.structs import replace

from engine.builder.env import BuildEnv
from engine.builder.exporters.core.image_config import finalize_config
from engine.builder.exporters.export_cache import embed_inline_cache
from engine.builder.exporters.layers import prepare_image_layers
from engine.builder.progress.events import IMAGE_EXISTS
from engine.builder.requests import BuiltImage
from engine.core.timestamps import format_utc
from engine.images.core.image_config import encode_config
from engine.images.events import publish_event
from engine.images.record import ImageRecord
from engine.images.register import LayerBlob, register_image, single_chunk
from engine.images.release import release
from skep.api.references import Reference
from skep.process.times import SECOND_NS
from skep.registry.core.digest import digest_of

ReportStatus = Callable[[str], None]
"""Starts a status line under the export's vertex, and completes the previous line."""


async def export_image(
    env: BuildEnv, built_image: BuiltImage, names: Sequence[Reference], report: ReportStatus
) -> ImageRecord:
    """Register an image and tag it. An image that already exists is only tagged.

    Errors:  Conflict (the base image was removed during the build), NoSpaceLeft, Internal. On
             failure, no image, blob or tag is left behind.
    """
    images = env.images
    report("exporting layers")
    diff_ids = _get_diff_ids(env, built_image.layers)
    image = None
    if diff_ids is not None:
        image = images.store.find(digest_of(await _render_config(env, built_image, diff_ids)))
    if image is None or images.store.is_hidden(image.id):
        image = await _register(env, built_image)
        publish_event(images, "create", image)
    else:
        report(IMAGE_EXISTS)
        if image.is_automatic and not images.is_automatic:
            await images.store.put(image, [], [])  # it is the user's now, even without a name
    report(f"writing image {image.id}")
    for name in names:
        report(f"naming to {name}")
        image = replace(image, tagged_ns=images.clock.now_ns())
        await images.store.tag(str(name), image, is_automatic=images.is_automatic)
        publish_event(images, "tag", image, name.familiar)
    return image


async def _register(env: BuildEnv, built_image: BuiltImage) -> ImageRecord:
    images = env.images
    blobs: list[str] = []
    chain_ids: list[str] = []
    try:
        with ExitStack() as leases:
            layer_blobs = await prepare_image_layers(env, built_image.layers, leases)
            blobs += [blob.digest for _, blob in layer_blobs]
            chain_ids += [layer.chain_id for layer, _ in layer_blobs]
            config_digest = await write_config(
                env, built_image, [blob for _, blob in layer_blobs], leases
            )
            blobs.append(config_digest)
            layers = [layer for layer, _ in layer_blobs]
            digests = [blob.digest for _, blob in layer_blobs]
            return await register_image(images, config_digest, "", layers, digests, [])
    except BaseException:
        await release(images, blobs, chain_ids)
        raise


async def write_config(
    env: BuildEnv, built_image: BuiltImage, layers: Sequence[LayerBlob], leases: ExitStack
) -> str:
    """Store the config blob of an image with these layers; return its digest."""
    images = env.images
    document = await _render_config(env, built_image, [blob.diff_id for blob in layers])
    digest, _ = await images.blobs.ingest(single_chunk(document))
    leases.enter_context(images.store.holding([digest]))
    return digest


def _get_diff_ids(env: BuildEnv, chain: Sequence[str]) -> list[str] | None:
    """Return the diff IDs of a chain's layers, or None if a layer has no blob yet."""
    diff_ids = []
    for layer_id in chain:
        record = env.cache.get(layer_id)
        layer = env.images.store.layer(layer_id)
        diff_id = record.diff_id if record else layer.diff_id if layer else ""
        if not diff_id:
            return None
        diff_ids.append(diff_id)
    return diff_ids


async def _render_config(env: BuildEnv, built_image: BuiltImage, diff_ids: Sequence[str]) -> bytes:
    records = [env.cache.get(layer_id) for layer_id in built_image.layers]
    layer_times = [_format_time(record.created_ns) if record else "" for record in records]
    epoch_s = built_image.target.epoch_s
    epoch = "" if epoch_s is None else _format_time(epoch_s * SECOND_NS)
    # In a thread: an image may have thousands of history entries and ports.
    document = await asyncio.to_thread(
        lambda: encode_config(
            finalize_config(built_image.target.config, diff_ids, layer_times, epoch)
        )
    )
    if built_image.has_inline_cache:
        return embed_inline_cache(env, built_image.layers, diff_ids, document)
    return document


def _format_time(time_ns: int) -> str:
    return f"{format_utc(time_ns)}Z"
