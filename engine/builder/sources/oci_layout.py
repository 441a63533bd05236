"""Images in folders of the client, as bases of a build: `--build-context base=oci-layout://DIR`."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence

from api.errors import InvalidArgument
from engine.builder.cache.record import StepRecord
from engine.builder.client import BuildClient
from engine.builder.env import BuildEnv
from engine.builder.plan.steps import BaseImage, ImageRequest
from engine.builder.sources.blob_stores import RemoteBlobStore, open_client_store
from engine.core.images.image_config import MAX_CONFIG_BYTES, read_config
from engine.core.images.platform import parse_platform
from engine.core.images.pull_plan import LayerPlan, check_image, plan_layers
from engine.images.progress import ProgressOutput
from engine.images.release import release
from process.error_groups import single

LAYOUT = "oci-layout://"


async def find_in_layout(
    env: BuildEnv, client: BuildClient, wanted: ImageRequest, progress: ProgressOutput
) -> BaseImage:
    """Fetch an image that a client's folder has; its layers are used until `end_use`.

    They belong to the build cache, so that the image has no name here and goes with the cache.
    Errors:  InvalidArgument, NoMatchingManifest, and those of `RemoteBlobStore`.
    """
    images = env.images
    store, at, digest = wanted.reference.removeprefix(LAYOUT).partition("@")
    if not at:
        raise InvalidArgument(f"{wanted.reference[:200]} names no digest")
    place = open_client_store(images, client, f"oci:{store.partition(':')[0]}", digest)
    manifest = await place.fetch_manifest(parse_platform(wanted.platform, images.platform))
    check_image(manifest)
    config = read_config(await place.fetch_blob(manifest.config, MAX_CONFIG_BYTES))
    plans = plan_layers(manifest, config.rootfs.diff_ids, lambda _: False, images.blobs.has)
    chains = [plan.chain_id for plan in plans]
    env.cache.acquire(chains)
    try:
        await _fetch(env, place, plans, wanted.reference, progress)
    except BaseException:
        env.cache.release(chains)
        await release(images, [plan.blob.digest for plan in plans], chains)
        raise
    return BaseImage(
        reference=wanted.reference, digest=digest, chain_ids=tuple(chains), config=config
    )


async def _fetch(
    env: BuildEnv,
    place: RemoteBlobStore,
    plans: Sequence[LayerPlan],
    name: str,
    progress: ProgressOutput,
) -> None:
    """Fetch the layers that the cache does not have."""
    images, cache = env.images, env.cache
    chains = [plan.chain_id for plan in plans]
    missing = [plan for plan in plans if not _is_here(env, plan.chain_id)]
    with images.store.holding([plan.blob.digest for plan in missing]):
        try:
            async with asyncio.TaskGroup() as group:
                tasks = [group.create_task(place.fetch_layer(plan, progress)) for plan in missing]
        except BaseExceptionGroup as failures:
            raise single(failures) from failures
        now_ns = images.clock.now_ns()
        for plan, task in zip(missing, tasks, strict=True):
            record = StepRecord(
                id=plan.chain_id, name=f"pulled from {name}", size=task.result().size,
                below=chains[: chains.index(plan.chain_id)], created_ns=now_ns, used_ns=now_ns,
                diff_id=plan.diff_id, chain_id=plan.chain_id, blob=plan.blob.digest,
            )  # fmt: skip
            cache.add(record)
    await cache.record_use(chains, images.clock.now_ns())
    await cache.write()


def _is_here(env: BuildEnv, chain_id: str) -> bool:
    record = env.cache.get(chain_id)
    return record is not None and env.images.blobs.has(record.blob)
