"""The image store: images, references and layers in memory, written through to the database."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import (
    AsyncIterator,
    Callable,
    Collection,
    Hashable,
    Iterable,
    Iterator,
    Mapping,
    Sequence,
)
from contextlib import asynccontextmanager, contextmanager
from typing import Any

import msgspec
from msgspec.structs import replace

from engine.images.catalog import ImageCatalog, IndexTable, decode_index_record, encode_index_record
from engine.images.kept import KeptImages
from engine.images.lookup import find_index, resolve_image_id
from engine.images.owners import OwnerTable
from engine.images.record import CompressedBlobInfo, ImageRecord, IndexRecord, LayerRecord
from engine.images.usage import ImageUsage
from engine.ports.cluster import ImageObserver
from engine.ports.records import RecordChange, Records
from skep.api.access.image_namespaces import split_namespace
from skep.api.errors import NoSuchImage


class ImageStore:
    """All local images. Reads are served from memory; writes return once they are durable.

    References are stored in full (normalized) form: `docker.io/library/busybox:latest`,
    `docker.io/library/busybox@sha256:...`. Each points to one image, and optionally to an index
    that lists that image. A hold is a reference count that protects a blob, layer or image from
    garbage collection, like a containerd lease. `view_cache` caches API responses, and is cleared
    on every change.

    With access control, a name can belong to a namespace that hides it from other users. A private
    image is visible only to its owners, which are namespaces, and to administrators.
    """

    def __init__(self, records: Records) -> None:
        self._records = records
        self._catalog = ImageCatalog()
        self.owners = OwnerTable()
        self.usage = ImageUsage(records)
        self._claimed_ids: set[str] = set()  # a user has stored them, or is about to
        self._hidden_ids: set[str] = set()
        self.has_policy: Callable[[], bool] = lambda: False
        """A callback that returns whether access control is enabled."""
        self.kept = KeptImages(records)
        self._layers: dict[str, LayerRecord] = {}
        self._compressed: dict[str, CompressedBlobInfo] = {}
        self._signatures: dict[str, bytes] = {}
        self._unsynced_layers: set[str] = set()
        self._held: Counter[str] = Counter()
        self._named_locks: dict[str, asyncio.Lock] = {}
        self.view_cache: dict[Hashable, Any] = {}
        self.observer: ImageObserver | None = None

    def _on_change(self) -> None:
        self.view_cache.clear()
        if self.observer is not None:
            self.observer.on_change()

    @property
    def unfiltered(self) -> ImageStore:
        """The node's unfiltered store, even when called on a user's or task's view."""
        return self

    @property
    def catalog(self) -> ImageCatalog:
        """The images and their names. Callers must not modify it."""
        return self._catalog

    @property
    def indexes(self) -> IndexTable:
        """The multi-platform indexes, by reference."""
        return self.catalog.indexes

    async def load(self) -> None:
        """Load all images, layers, references and indexes from the database."""
        images = await self._records.load("image")
        layers = await self._records.load("layer")
        references = await self._records.load("reference")
        self._catalog = ImageCatalog()
        self.catalog.images = {
            image_id: msgspec.json.decode(data, type=ImageRecord)
            for image_id, data in images.items()
        }
        self._layers = {
            chain_id: msgspec.json.decode(data, type=LayerRecord)
            for chain_id, data in layers.items()
        }
        compressed = await self._records.load("blob")
        self._compressed = {
            digest: msgspec.json.decode(data, type=CompressedBlobInfo)
            for digest, data in compressed.items()
        }
        for name, document in references.items():
            image_id = document.decode()
            if image_id in self.catalog.images:
                self.catalog.set_reference(name, image_id)
        await self.kept.load()
        await self._load_indexes()
        await self._load_signatures()
        await self._load_owners()
        await self.usage.load(self.catalog.images)
        self._on_change()

    async def _load_indexes(self) -> None:
        """Load the indexes; drop any whose reference or images were changed by an older release."""
        stale = []
        for name, document in (await self._records.load("index")).items():
            index = decode_index_record(document)
            if self.get_image_id(name) == index.image and all(map(self.find, index.images)):
                self.indexes.put(name, index)
            else:
                stale.append(name)
        if stale:
            await self.forget_indexes(stale)

    async def _load_signatures(self) -> None:
        """Load the images' signatures; drop those whose image an older release has removed."""
        signatures = await self._records.load("signature")
        self._signatures = {
            key: signatures[key] for key in signatures.keys() & self.catalog.images.keys()
        }
        if stale := signatures.keys() - self.catalog.images.keys():
            await self._records.apply([RecordChange("signature", key, None) for key in stale])

    async def _load_owners(self) -> None:
        """Load the images' owners; drop those whose image an older release has removed."""
        keys = (await self._records.load("image owner")).keys()
        stale = {key for key in keys if key.partition(" ")[0] not in self.catalog.images}
        self.owners = OwnerTable()
        self.owners.apply(RecordChange("image owner", key, b"") for key in keys - stale)
        if stale:
            await self._records.apply([RecordChange("image owner", key, None) for key in stale])

    async def forget_indexes(self, references: Sequence[str]) -> None:
        """Remove the indexes of these references, which keep pointing to their images."""
        await self._records.apply([RecordChange("index", name, None) for name in references])
        for name in references:
            self.indexes.put(name, None)
        self._on_change()

    async def replace_indexes(self, indexes: Mapping[str, IndexRecord]) -> None:
        """Point references to indexes whose images and blobs are already durable."""
        changes = []
        for name, index in indexes.items():
            changes.append(RecordChange("reference", name, index.image.encode()))
            changes.append(RecordChange("index", name, encode_index_record(index)))
        await self._records.apply(changes)
        for name, index in indexes.items():
            self.catalog.set_reference(name, index.image)
            self.indexes.put(name, index)
        self._on_change()

    async def upgrade_records(self, images: Sequence[ImageRecord]) -> None:
        """Replace image records at startup. The in-memory update is kept if the write fails."""
        self.catalog.images.update({image.id: image for image in images})
        await self._records.apply(
            [RecordChange("image", image.id, msgspec.json.encode(image)) for image in images]
        )

    def resolve(self, ref: str) -> ImageRecord:
        """Look up an image by reference, id or unique id prefix.

        As in Docker, a full id takes precedence over a name, and a name over an id prefix.
        Errors:  NoSuchImage, AmbiguousPrefix, InvalidArgument (malformed reference).
        """
        return self.catalog.images[self.resolve_id(ref)]

    def resolve_id(self, ref: str) -> str:
        """Return the id that `resolve` would find. Errors: as `resolve`."""
        image_id = resolve_image_id(self.catalog, ref, self._may_abbreviate)
        if image_id in self._hidden_ids:
            raise NoSuchImage(ref)
        return image_id

    def is_automatic(self, image_id: str) -> bool:
        """Return whether an image is stored, and no user has stored it or is about to."""
        image = self._catalog.images.get(image_id)
        return image is not None and image.is_automatic and image_id not in self._claimed_ids

    def is_hidden(self, image_id: str) -> bool:
        """Return whether an image is being removed; see `hiding`."""
        return image_id in self._hidden_ids

    @contextmanager
    def hiding(self, image_ids: Collection[str]) -> Iterator[None]:
        """Let lookups of images fail during their removal, so that nothing starts to use them."""
        self._hidden_ids.update(image_ids)
        try:
            yield
        finally:
            self._hidden_ids.difference_update(image_ids)

    def _may_abbreviate(self, image_id: str) -> bool:
        """Return whether an id prefix under 12 digits may match this image.

        Images that have an owner are excluded, so that a name such as `db` cannot match their ids.
        """
        return not self.owners.get(image_id)

    def find_index(self, ref: str) -> IndexRecord | None:
        """Return the index that a short or full reference points to; None for an image id."""
        return find_index(self.catalog, ref)

    def find(self, image_id: str) -> ImageRecord | None:
        """Return an image by its full id."""
        return self.catalog.images.get(image_id)

    def all(self) -> list[ImageRecord]:
        """Return all images, in no particular order."""
        return list(self.catalog.images.values())

    def list_reusable(self, repository: str) -> list[ImageRecord]:
        """Return the images whose layers a pull from a repository may reuse."""
        return self.all()

    def references(self, image_id: str) -> list[str]:
        """Return the full references of an image, sorted: tags and digests."""
        return sorted(self.catalog.references_by_image.get(image_id, ()))

    def list_names(self, image_id: str, namespaces: Collection[str]) -> list[str]:
        """Return the names of an image and its indexes in `namespaces`, without the namespace."""
        names = self._split_names(image_id)
        return [*dict.fromkeys(name for namespace, name in names if namespace in namespaces)]

    def list_namespaces(self, image_id: str) -> set[str]:
        """Return the visible namespaces in which an image has a name; "" is the shared one."""
        return {namespace for namespace, _ in self._split_names(image_id)}

    def select_namespaces(self, image_id: str, reference: str) -> frozenset[str]:
        """Return the namespaces whose names and signatures apply when the caller uses an image.

        These are the shared namespace, the caller's namespaces and the namespace of `reference`.
        Other namespaces are added only if the image is private and has no registry digest
        in any of these namespaces.
        """
        own = frozenset({"", *self._list_own_namespaces(reference)})
        has_registry_digest = any("@" in name for name in self.list_names(image_id, own))
        if has_registry_digest or not self.owners.is_private(image_id):
            return own
        return own | self.list_namespaces(image_id)

    def _list_own_namespaces(self, reference: str) -> Iterable[str]:
        return [split_namespace(reference)[0]]

    def _split_names(self, image_id: str) -> Iterator[tuple[str, str]]:
        """Return (namespace, name) for each of an image's stored names, ignoring view filters."""
        names = sorted(self._catalog.references_by_image.get(image_id, ()))
        return map(
            split_namespace, [*names, *self._catalog.indexes.find_index_references(image_id)]
        )

    def get_image_id(self, reference: str) -> str | None:
        """Return the id of the image that a full reference points to, or None."""
        return self.catalog.references.get(reference)

    def layer(self, chain_id: str) -> LayerRecord | None:
        """Return the record of an unpacked layer."""
        return self._layers.get(chain_id)

    def get_layer_size(self, chain_id: str) -> int:
        """Return an unpacked layer's size in bytes; 0 if there is no such layer."""
        layer = self.layer(chain_id)
        return layer.size if layer else 0

    def record_layer(self, layer: LayerRecord) -> None:
        """Record a newly unpacked layer; it becomes durable with the first image that uses it."""
        self._layers[layer.chain_id] = layer
        self._unsynced_layers.add(layer.chain_id)

    def forget_layer(self, chain_id: str) -> None:
        """Forget a removed layer, if it is recorded."""
        self._unsynced_layers.discard(chain_id)
        self._layers.pop(chain_id, None)

    def find_compressed(self, digest: str) -> CompressedBlobInfo | None:
        """Return the gzip digest and size of an uncompressed blob, if it was pushed before."""
        return self._compressed.get(digest)

    async def record_compressed(self, digest: str, compressed: CompressedBlobInfo) -> None:
        """Record the gzip digest and size of a blob; they are kept while an image uses it."""
        await self._records.apply([RecordChange("blob", digest, msgspec.json.encode(compressed))])
        self._compressed[digest] = compressed

    def find_signatures(self, image_id: str) -> bytes | None:
        """Return an image's accepted signatures, as serialized by engine/trust."""
        return self._signatures.get(image_id)

    async def put_signatures(self, image_id: str, document: bytes) -> None:
        """Store an image's accepted signatures, unless the image has been removed."""
        if image_id in self.catalog.images:
            self._signatures[image_id] = document
            await self._records.apply([RecordChange("signature", image_id, document)])

    def layer_records(self) -> list[LayerRecord]:
        """Return every unpacked layer."""
        return list(self._layers.values())

    async def put(
        self,
        image: ImageRecord,
        layers: Iterable[LayerRecord],
        references: Sequence[str],
        index: IndexRecord | None = None,
        owners: Collection[str] | None = None,
        *,
        is_automatic: bool = False,
    ) -> None:
        """Write an image with its layers and references in one transaction.

        `index` replaces any index that the references had. If `owners` is not None, a new image is
        made private, and the owners are added to it and to the private images in `index`. An
        existing image gains the owners only if it is already private.

        With `is_automatic`, a new image is automatic, and an existing image stays what it is.
        Otherwise the image and the images in `index` become the user's.
        """
        layers = list(layers)
        other_ids = {*index.images} - {image.id} if index and not is_automatic else set()
        if not is_automatic:
            self._claimed_ids.update([image.id, *other_ids])
        if self._has_new_files(image, index):
            await self._records.sync_files()
            self._unsynced_layers.difference_update(image.chain_ids)
        changes = [
            RecordChange("layer", layer.chain_id, msgspec.json.encode(layer)) for layer in layers
        ]
        records = self._mark_origin(image, other_ids, is_automatic=is_automatic)
        changes += [RecordChange("image", one.id, msgspec.json.encode(one)) for one in records]
        changes += [RecordChange("reference", name, image.id.encode()) for name in references]
        document = None if index is None else encode_index_record(index)
        index_names = [name for name in references if index or self.indexes.get(name)]
        changes += [RecordChange("index", name, document) for name in index_names]
        owner_changes = [] if owners is None else self._plan_owner_changes(image, index, owners)
        await self._records.apply(changes + owner_changes)
        self.owners.apply(owner_changes)
        self._layers.update({layer.chain_id: layer for layer in layers})
        self.catalog.images.update({record.id: record for record in records})
        for name in references:
            self.catalog.set_reference(name, image.id)
        for name in index_names:
            self.indexes.put(name, index)
        self._on_change()
        if references and self.observer is not None:
            await self.observer.wait_until_reported()

    def _mark_origin(
        self, image: ImageRecord, claimed_ids: Iterable[str], *, is_automatic: bool
    ) -> list[ImageRecord]:
        """Return the record to store for an image, and those of other images that a user claims."""
        is_new = self.find(image.id) is None and image.id not in self._claimed_ids
        is_automatic &= is_new or self.is_automatic(image.id)
        claimed = (other for other in map(self.find, claimed_ids) if other and other.is_automatic)
        return [
            replace(image, is_automatic=is_automatic),
            *(replace(other, is_automatic=False) for other in claimed),
        ]

    def _plan_owner_changes(
        self, image: ImageRecord, index: IndexRecord | None, owners: Collection[str]
    ) -> list[RecordChange]:
        return [
            change
            for image_id in {image.id, *(index.images if index else ())}
            if self.owners.is_private(image_id) or image_id not in self.catalog.images
            for change in self.owners.plan_addition(image_id, owners)
        ]

    async def share(self, image_id: str) -> None:
        """Make an image visible in all namespaces."""
        await self._change_owners(self.owners.plan_removal(image_id))

    async def disown(self, image_id: str, namespaces: Collection[str]) -> None:
        """Remove namespaces from an image's owners. The image stays private."""
        await self._change_owners(self.owners.plan_removal(image_id, namespaces))

    async def _change_owners(self, changes: Sequence[RecordChange]) -> None:
        if changes:
            await self._records.apply(changes)
            self.owners.apply(changes)
            self._on_change()

    async def tag(
        self,
        reference: str,
        image: ImageRecord,
        index: IndexRecord | None = None,
        *,
        is_automatic: bool = False,
    ) -> None:
        """Point a full reference to an image, and store the image's updated `tagged_ns`."""
        await self.put(image, [], [reference], index, is_automatic=is_automatic)

    async def untag(self, references: Sequence[str]) -> None:
        """Delete references and their indexes; unknown references are ignored."""
        await self._records.apply([*self._reference_deletions(references)])
        for name in references:
            self.catalog.remove_reference(name)
        self._on_change()

    async def drop(self, image_id: str, chain_ids: Sequence[str]) -> None:
        """Delete the records of an image, its references and the given layers, if they exist.

        If another reference has an index that lists this image, only that index is deleted.
        """
        names = self.references(image_id)
        index_names = self.indexes.find_index_references(image_id)
        digests_of_other_images = {
            digest
            for image in self.catalog.images.values()
            if image.id != image_id
            for digest in image.layer_digests
        }
        unused_digests = self._compressed.keys() - digests_of_other_images
        owner_changes = self.owners.plan_removal(image_id)
        await self._records.apply(
            [
                *self._reference_deletions(names),
                *(RecordChange("index", name, None) for name in index_names),
                RecordChange("image", image_id, None),
                RecordChange("signature", image_id, None),
                RecordChange("image use", image_id, None),
                *owner_changes,
                *(RecordChange("layer", chain_id, None) for chain_id in chain_ids),
                *(RecordChange("blob", digest, None) for digest in unused_digests),
            ]
        )
        for digest in unused_digests:
            self._compressed.pop(digest, None)
        for name in names:
            self.catalog.remove_reference(name)
        for name in index_names:
            self.indexes.put(name, None)
        self.catalog.images.pop(image_id, None)
        self._signatures.pop(image_id, None)
        self._claimed_ids.discard(image_id)
        self.usage.forget(image_id)
        self.owners.apply(owner_changes)
        for chain_id in chain_ids:
            self._layers.pop(chain_id, None)
        self._on_change()

    @contextmanager
    def holding(self, keys: Iterable[str]) -> Iterator[None]:
        """Hold blobs, layers and images, by digest, chain id or id, during a `with` block."""
        held = list(keys)
        self.hold(held)
        try:
            yield
        finally:
            self.unhold(held)

    def hold(self, keys: Sequence[str]) -> None:
        """Protect blobs, layers or images from garbage collection until `unhold`."""
        self._held.update(keys)

    def unhold(self, keys: Sequence[str]) -> None:
        """Undo `hold`. This deletes nothing: the caller must call `release` if necessary."""
        self._held.subtract(keys)
        for key in keys:
            if self._held[key] <= 0:
                del self._held[key]

    def is_held(self, key: str) -> bool:
        """Return whether a blob, layer or image is held by an operation or the build cache."""
        return self._held[key] > 0

    def held(self) -> set[str]:
        """Return the keys of all held blobs, layers and images."""
        return set(self._held)

    @asynccontextmanager
    async def named_lock(self, key: str) -> AsyncIterator[None]:
        """Acquire a per-key lock, for example on a chain id so that a layer is unpacked once."""
        with self.holding([f"lock {key}"]):
            async with self._named_locks.setdefault(key, asyncio.Lock()):
                yield
        if not self.is_held(f"lock {key}"):
            self._named_locks.pop(key, None)

    def digests_in_use(self) -> set[str]:
        """Return the blobs that images and indexes use."""
        used = self.indexes.digests()
        for image in self.catalog.images.values():
            used.update(image.blobs)
        return used

    def chains_in_use(self) -> set[str]:
        """Return the layers that images use."""
        return {chain_id for image in self.catalog.images.values() for chain_id in image.chain_ids}

    def by_reference(self) -> Mapping[str, str]:
        """Return every full reference with its image id. Callers must not modify it."""
        return self.catalog.references

    def _has_new_files(self, image: ImageRecord, index: IndexRecord | None) -> bool:
        """Return whether an image needs a blob or layer that may not be synced to disk yet."""
        stored = self.catalog.images.get(image.id)
        return (
            stored is None
            or not {*image.blobs} <= {*stored.blobs}
            or not self._unsynced_layers.isdisjoint(image.chain_ids)
            or (index is not None and not {*index.blobs} <= self.indexes.digests())
        )

    def _reference_deletions(self, references: Iterable[str]) -> Iterator[RecordChange]:
        """Yield the record changes that delete these references."""
        for name in references:
            yield RecordChange("reference", name, None)
            if self.indexes.get(name):
                yield RecordChange("index", name, None)
