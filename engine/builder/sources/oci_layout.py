"""Base images from a client-side OCI layout: `--build-context base=oci-layout://DIR`."""

from __future__ import annotations

from collections.abc import Sequence

from engine.builder.cache.record import StepRecord
from engine.builder.client import BuildClient
from engine.builder.env import BuildEnv
from engine.builder.plan.steps import BaseImage, ImageRequest
from engine.builder.sources.blob_stores import RemoteBlobStore, open_client_store
from engine.images.core.image_config import MAX_CONFIG_BYTES, parse_image_config
from engine.images.core.platform import parse_platform
from engine.images.core.pull_plan import LayerPlan, check_image, plan_layers
from engine.images.progress import ProgressOutput
from engine.images.release import release
from skep.api.errors import InvalidArgument
from skep.process.tasks import run_concurrently

OCI_LAYOUT_SCHEME = "oci-layout://"


async def fetch_from_layout(
    env: BuildEnv, client: BuildClient, request: ImageRequest, progress: ProgressOutput
) -> BaseImage:
    """Fetch an image from the client's OCI layout. The caller must release its layers.

    The layers belong to the build cache, so the image gets no name and is pruned with the cache.
    Errors:  InvalidArgument, NoMatchingManifest, and the errors of `RemoteBlobStore`.
    """
    images = env.images
    store_name, separator, digest = request.reference.removeprefix(OCI_LAYOUT_SCHEME).partition("@")
    if not separator:
        raise InvalidArgument(f"{request.reference[:200]} has no digest")
    blob_store = open_client_store(images, client, f"oci:{store_name.partition(':')[0]}", digest)
    manifest = await blob_store.fetch_manifest(parse_platform(request.platform, images.platform))
    check_image(manifest)
    config = parse_image_config(await blob_store.fetch_blob(manifest.config, MAX_CONFIG_BYTES))
    plans = plan_layers(manifest, config.rootfs.diff_ids, lambda _: False, images.blobs.has)
    chain_ids = [plan.chain_id for plan in plans]
    env.cache.acquire(chain_ids)
    try:
        await _fetch_missing_layers(env, blob_store, plans, request.reference, progress)
    except BaseException:
        env.cache.release(chain_ids)
        await release(images, [plan.blob.digest for plan in plans], chain_ids)
        raise
    return BaseImage(
        reference=request.reference, digest=digest, chain_ids=tuple(chain_ids), config=config
    )


async def _fetch_missing_layers(
    env: BuildEnv,
    blob_store: RemoteBlobStore,
    plans: Sequence[LayerPlan],
    name: str,
    progress: ProgressOutput,
) -> None:
    """Fetch the layers that are not in the build cache."""
    images, cache = env.images, env.cache
    chain_ids = [plan.chain_id for plan in plans]
    missing = [plan for plan in plans if not _is_cached(env, plan.chain_id)]
    with images.store.holding([plan.blob.digest for plan in missing]):
        layers = await run_concurrently(*(blob_store.fetch_layer(p, progress) for p in missing))
        now_ns = images.clock.now_ns()
        for plan, layer in zip(missing, layers, strict=True):
            record = StepRecord(
                id=plan.chain_id, name=f"pulled from {name}", size=layer.size,
                parents=chain_ids[: chain_ids.index(plan.chain_id)],
                created_ns=now_ns, used_ns=now_ns, diff_id=plan.diff_id, chain_id=plan.chain_id,
                blob=plan.blob.digest,
            )  # fmt: skip
            cache.add(record)
    await cache.record_use(chain_ids, images.clock.now_ns())
    await cache.write()


def _is_cached(env: BuildEnv, chain_id: str) -> bool:
    record = env.cache.get(chain_id)
    return record is not None and env.images.blobs.has(record.blob)
