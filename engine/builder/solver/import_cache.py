"""Take the layers of steps from caches elsewhere, or in images here (`--cache-from`)."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass

from api.errors import InvalidArgument, NoSuchImage, SkepError, Unsupported
from api.references import parse_normalized
from engine.builder.cache.core.manifest import (
    CACHE_CONFIG,
    MAX_CACHE_BYTES,
    SharedStep,
    inline_of,
    read_cache,
)
from engine.builder.cache.record import StepRecord
from engine.builder.client import BuildClient
from engine.builder.env import BuildEnv
from engine.builder.progress.events import Vertex
from engine.builder.progress.journal import ProgressJournal
from engine.builder.progress.report import report_step, vertex_id
from engine.builder.requests import CacheEntry
from engine.builder.sources.base_images import PullProgress
from engine.builder.sources.blob_stores import (
    RemoteBlobStore,
    open_client_store,
    open_registry_store,
)
from engine.core.images.chain import chain_id
from engine.core.images.manifest import Descriptor
from engine.core.images.pull_plan import LayerPlan
from engine.images.record import ImageRecord
from engine.images.release import release


@dataclass(frozen=True, slots=True)
class _Offer:
    """A step's layer that can be had, and where."""

    step: SharedStep
    place: RemoteBlobStore
    blob: Descriptor


class ImportedCache:
    """What the caches of one build offer; one that cannot be read offers nothing."""

    def __init__(self, env: BuildEnv, client: BuildClient, journal: ProgressJournal) -> None:
        self._env = env
        self._images = env.images
        self._client = client
        self._journal = journal
        self._offers: dict[str, _Offer] = {}

    async def load(self, entries: Sequence[CacheEntry]) -> None:
        """Read what caches there are; clients see what is wrong with one."""
        await asyncio.gather(*(self._load(each) for each in entries))

    async def take(self, key: str, name: str, below: Sequence[str]) -> StepRecord | None:
        """Fetch the layer of a step with this cache key, and remember it; None if none is offered.

        It must stand on the same layers as where it was made.
        """
        offer = self._offers.get(key)
        chains = self._chains(below)
        if offer is None or list(below) != offer.step.below or chains is None:
            return None
        shown = f"importing layer of {name}"
        news = Vertex(id=vertex_id(f"{shown} {key}"), name=shown)
        try:
            with report_step(self._journal, self._images.clock.now_ns, news):
                return await self._fetch(offer, below, chains, news.id)
        except SkepError:
            return None  # the client was told; the step can be made here

    async def _load(self, entry: CacheEntry) -> None:
        where = entry.attributes.get("ref") or entry.attributes.get("src") or entry.kind
        name = f"importing cache manifest from {where}"
        news = Vertex(id=vertex_id(name), name=name)
        try:
            with report_step(self._journal, self._images.clock.now_ns, news):
                await self._read(entry)
        except SkepError:
            return

    async def _read(self, entry: CacheEntry) -> None:
        match entry.kind:
            case "registry":
                reference = parse_normalized(entry.attributes.get("ref", "")).with_default_tag()
                try:
                    image = self._images.store.resolve(str(reference))
                except NoSuchImage:
                    await self._read_manifest(
                        await open_registry_store(self._images, self._client, reference)
                    )
                else:
                    await self._read_image(RemoteBlobStore(self._images, reference), image)
            case "local":
                store = f"local:{entry.attributes.get('src', '')}"
                digest = entry.attributes.get("digest", "")
                await self._read_manifest(
                    open_client_store(self._images, self._client, store, digest)
                )
            case _:
                raise Unsupported(f"cache of type {entry.kind[:64]!r} cannot be imported")

    async def _read_image(self, place: RemoteBlobStore, image: ImageRecord) -> None:
        """Read the cache that an image brought here."""
        config = await asyncio.to_thread(self._images.blobs.read, image.id)
        blobs = [
            Descriptor(digest=each, size=self._images.blobs.size(each))
            for each in image.layer_digests
        ]
        self._take(place, inline_of(config), blobs)

    async def _read_manifest(self, place: RemoteBlobStore) -> None:
        """Read a cache, or that of an image, where it is."""
        manifest = await place.fetch_manifest(self._images.platform)
        config = await place.fetch_blob(manifest.config, MAX_CACHE_BYTES)
        is_alone = manifest.config.mediaType == CACHE_CONFIG
        self._take(place, config if is_alone else inline_of(config), manifest.layers)

    def _take(
        self, place: RemoteBlobStore, cache: bytes | None, blobs: Sequence[Descriptor]
    ) -> None:
        if cache is None:
            raise InvalidArgument(f"{place.reference.familiar} has no build cache")
        for key, (step, layer) in read_cache(cache).items():
            if 0 <= layer < len(blobs):
                self._offers.setdefault(key, _Offer(step, place, blobs[layer]))

    def _chains(self, below: Sequence[str]) -> list[str] | None:
        """Return the chain ids of layers, None where one was never part of an image."""
        records = [self._env.cache.get(each) for each in below]
        chains = [
            record.chain_id if record else layer
            for record, layer in zip(records, below, strict=True)
        ]
        return chains if all(chains) else None

    async def _fetch(
        self, offer: _Offer, below: Sequence[str], chains: Sequence[str], step: str
    ) -> StepRecord:
        images, shared = self._images, offer.step
        parent = chains[-1] if chains else None
        chain = chain_id(parent, shared.diff_id)
        plan = LayerPlan(
            blob=offer.blob, diff_id=shared.diff_id, chain_id=chain, parent=parent,
            unpacked=False, fetched=False,
        )  # fmt: skip
        shown = PullProgress(self._journal, images.clock.now_ns, step)
        with images.store.holding([offer.blob.digest, chain, *chains]):
            layer = await offer.place.fetch_layer(plan, shown)
            now = images.clock.now_ns()
            record = StepRecord(
                id=shared.id, name=shared.name, keys=shared.keys, below=list(below),
                sources=shared.sources, size=layer.size, created_ns=shared.created_ns, used_ns=now,
                diff_id=layer.diff_id, chain_id=layer.chain_id,
            )  # fmt: skip
            self._env.cache.add(record)
        await release(images, [offer.blob.digest], [])
        return record
