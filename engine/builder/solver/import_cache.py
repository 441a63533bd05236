"""Import layers from external caches (`--cache-from`): registries, directories and images."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass, replace

from msgspec import structs

from engine.builder.cache.core.manifest import (
    CACHE_CONFIG,
    MAX_CACHE_BYTES,
    ExportedStep,
    get_inline_cache,
    parse_cache_config,
)
from engine.builder.cache.record import StepRecord
from engine.builder.client import BuildClient
from engine.builder.env import BuildEnv
from engine.builder.progress.events import Vertex
from engine.builder.progress.journal import ProgressJournal, compute_vertex_id, report_step
from engine.builder.requests import CacheEntry
from engine.builder.sources.base_images import PullProgress
from engine.builder.sources.blob_stores import (
    RemoteBlobStore,
    open_client_store,
    open_registry_store,
)
from engine.images.core.image_config import chain_id
from engine.images.core.pull_plan import LayerPlan
from engine.images.record import ImageRecord
from engine.images.release import release
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import InvalidArgument, NoSuchImage, SkepError, Unsupported
from skep.api.references import parse_normalized
from skep.registry.core.digest import is_canonical
from skep.registry.core.manifest import Descriptor


@dataclass(frozen=True, slots=True)
class _ImportedLayer:
    """A layer in an imported cache: its cache record, its store and its blob."""

    step: ExportedStep
    store: RemoteBlobStore
    blob: Descriptor


class ImportedCache:
    """The caches that one build imports. An unreadable cache counts as empty."""

    def __init__(self, env: BuildEnv, client: BuildClient, journal: ProgressJournal) -> None:
        self._env = env
        self._images = env.images
        self._client = client
        self._journal = journal
        self._layers: dict[str, _ImportedLayer] = {}

    async def load(self, entries: Sequence[CacheEntry]) -> None:
        """Read the cache manifests. Failures appear in the progress output and are not fatal."""
        await asyncio.gather(*(self._load(entry) for entry in entries))

    async def import_layer(
        self, key: str, name: str, parents: Sequence[str], sources: Sequence[Sequence[str]]
    ) -> StepRecord | None:
        """Fetch the layer with this cache key and add it to the local cache; None on a miss.

        The layer is used only if it was built on the same parent layers. `sources` are the layer
        chains that the step reads.
        """
        imported = self._layers.get(key)
        parent_chain_ids = self._get_chain_ids(parents)
        if imported is None or list(parents) != imported.step.parents or parent_chain_ids is None:
            return None
        if self._env.access is not UNRESTRICTED:
            # A restricted user has a separate partition of the build cache. Reject the ID of an
            # existing layer outside that partition; otherwise the build could read that layer.
            layer_id = imported.step.id
            if not is_canonical(layer_id) or self._is_outside_partition(layer_id):
                return None
            step = structs.replace(imported.step, sources=[list(chain) for chain in sources])
            imported = replace(imported, step=step)
        title = f"importing layer of {name}"
        vertex = Vertex(id=compute_vertex_id(f"{title} {key}"), name=title)
        try:
            with report_step(self._journal, self._images.clock.now_ns, vertex):
                return await self._fetch(imported, parents, parent_chain_ids, vertex.id)
        except SkepError:
            return None  # the failure was reported, and the step can still be executed

    def _is_outside_partition(self, layer_id: str) -> bool:
        return self._env.cache.get(layer_id) is None and self._images.snapshotter.has_layer(
            layer_id
        )

    async def _load(self, entry: CacheEntry) -> None:
        location = entry.attributes.get("ref") or entry.attributes.get("src") or entry.kind
        name = f"importing cache manifest from {location}"
        vertex = Vertex(id=compute_vertex_id(name), name=name)
        try:
            with report_step(self._journal, self._images.clock.now_ns, vertex):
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
                store_name = f"local:{entry.attributes.get('src', '')}"
                digest = entry.attributes.get("digest", "")
                await self._read_manifest(
                    open_client_store(self._images, self._client, store_name, digest)
                )
            case _:
                raise Unsupported(f"cache of type {entry.kind[:64]!r} cannot be imported")

    async def _read_image(self, store: RemoteBlobStore, image: ImageRecord) -> None:
        """Read the inline cache of a local image."""
        config = await asyncio.to_thread(self._images.blobs.read, image.id)
        blobs = [
            Descriptor(digest=digest, size=self._images.blobs.size(digest))
            for digest in image.layer_digests
        ]
        self._add_layers(store, get_inline_cache(config), blobs)

    async def _read_manifest(self, store: RemoteBlobStore) -> None:
        """Read a remote cache manifest, or the inline cache of a remote image."""
        manifest = await store.fetch_manifest(self._images.platform)
        config = await store.fetch_blob(manifest.config, MAX_CACHE_BYTES)
        is_cache_manifest = manifest.config.mediaType == CACHE_CONFIG
        self._add_layers(
            store, config if is_cache_manifest else get_inline_cache(config), manifest.layers
        )

    def _add_layers(
        self, store: RemoteBlobStore, cache_config: bytes | None, blobs: Sequence[Descriptor]
    ) -> None:
        if cache_config is None:
            raise InvalidArgument(f"{store.reference.familiar} has no build cache")
        for key, (step, layer_index) in parse_cache_config(cache_config).items():
            if 0 <= layer_index < len(blobs):
                self._layers.setdefault(key, _ImportedLayer(step, store, blobs[layer_index]))

    def _get_chain_ids(self, parents: Sequence[str]) -> list[str] | None:
        """Return the layers' chain IDs, or None if a layer has never been part of an image."""
        records = [self._env.cache.get(layer) for layer in parents]
        parent_chain_ids = [
            record.chain_id if record else layer
            for record, layer in zip(records, parents, strict=True)
        ]
        return parent_chain_ids if all(parent_chain_ids) else None

    async def _fetch(
        self,
        imported: _ImportedLayer,
        parents: Sequence[str],
        parent_chain_ids: Sequence[str],
        vertex_id: str,
    ) -> StepRecord:
        images, exported = self._images, imported.step
        parent = parent_chain_ids[-1] if parent_chain_ids else None
        layer_chain_id = chain_id(parent, exported.diff_id)
        plan = LayerPlan(
            blob=imported.blob, diff_id=exported.diff_id, chain_id=layer_chain_id, parent=parent,
            is_unpacked=False, is_fetched=False,
        )  # fmt: skip
        progress = PullProgress(self._journal, images.clock.now_ns, vertex_id)
        with images.store.holding([imported.blob.digest, layer_chain_id, *parent_chain_ids]):
            layer = await imported.store.fetch_layer(plan, progress)
            now = images.clock.now_ns()
            record = StepRecord(
                id=exported.id, name=exported.name, keys=exported.keys,
                parents=list(parents), sources=exported.sources, size=layer.size,
                created_ns=exported.created_ns, used_ns=now,
                diff_id=layer.diff_id, chain_id=layer.chain_id, is_imported=True,
            )  # fmt: skip
            self._env.cache.add(record)
        await release(images, [imported.blob.digest], [])
        return record
