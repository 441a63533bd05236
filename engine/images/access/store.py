"""A view of the image store that hides the images and names of other access scopes."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass

from msgspec.structs import replace

from engine.images.access.limits import ImageAccess
from engine.images.catalog import ImageCatalog
from engine.images.record import ImageRecord, IndexRecord, LayerRecord
from engine.images.store import ImageStore
from skep.api.access.image_namespaces import add_namespace, split_namespace
from skep.api.references import parse_normalized


@dataclass(frozen=True, slots=True)
class _VisibleImages:
    """The visible part of the store, and a map from each visible name to its namespaced form."""

    catalog: ImageCatalog
    stored_names: dict[str, str]


class ScopedImageStore(ImageStore):
    """A view of the shared images plus the private namespaces that an `ImageAccess` allows.

    A namespace is a scope's private set of image names, and writes affect only the allowed ones.
    Layers, blobs and garbage collection holds (leases) are shared with the underlying store.
    `is_used_by_others` returns whether another user's container uses an image. If `include_shared`
    is false, the view contains only the images and names that the user may remove.
    """

    def __init__(
        self,
        store: ImageStore,
        access: ImageAccess,
        is_used_by_others: Callable[[str], bool],
        *,
        include_shared: bool = True,
    ) -> None:
        vars(self).update(vars(store))
        self.view_cache = {}
        self._store = store
        self._access = access
        self._is_used_by_others = is_used_by_others
        self._include_shared = include_shared

    @property
    def unfiltered(self) -> ImageStore:
        """The node's unfiltered store."""
        return self._store

    @property
    def catalog(self) -> ImageCatalog:
        """The visible images and names."""
        return self._get_projection().catalog

    def list_reusable(self, repository: str) -> list[ImageRecord]:
        """Return the visible images, plus any image pulled from or pushed to `repository`."""
        store = self._store
        image_ids = set(self.catalog.images)
        for name, image_id in store.by_reference().items():
            if "@" in name and split_namespace(name)[1].startswith(f"{repository}@"):
                index = store.indexes.get(name)
                image_ids.update(index.images if index else [image_id])
        return [image for image in store.all() if image.id in image_ids]

    def list_namespaces(self, image_id: str) -> set[str]:
        """Return the visible namespaces in which an image has a name."""
        namespaces = self._store.list_namespaces(image_id)
        return {name for name in namespaces if not name or self._access.can_see(name)}

    def layer_records(self) -> list[LayerRecord]:
        """Return the layers of the visible images."""
        chains = {chain for image in self.all() for chain in image.chain_ids}
        return [layer for layer in self._store.layer_records() if layer.chain_id in chains]

    def digests_in_use(self) -> set[str]:
        """Return the blobs that any image or index uses, visible or not."""
        return self._store.digests_in_use()

    def chains_in_use(self) -> set[str]:
        """Return the layers that any image uses, visible or not."""
        return self._store.chains_in_use()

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
        """Store an image and its names in the user's namespaces. `owners` is ignored."""
        default_namespace = self._access.default_namespace
        # Pulls and pushes use the user's own credentials, so the resulting names are stored in
        # the user's default namespace.
        is_pull_or_push = any("@" in name for name in references)
        namespaces = {
            name: default_namespace
            if is_pull_or_push
            else self._access.choose_namespace(parse_normalized(name))
            for name in references
        }
        names = [add_namespace(namespace, name) for name, namespace in namespaces.items()]
        owners = {*namespaces.values()} or {default_namespace}
        if (existing := self._store.find(image.id)) is not None:
            # Other users may share the image, so keep its existing manifest, blobs and tag time.
            self.indexes.gc_candidates.update({*image.blobs} - {*existing.blobs})
            has_same_owners = self.owners.get(image.id) == owners
            tagged_ns = (
                max(image.tagged_ns, existing.tagged_ns) if has_same_owners else existing.tagged_ns
            )
            manifests = image.registry_manifests or existing.registry_manifests
            image = replace(existing, tagged_ns=tagged_ns, registry_manifests=manifests)
        await self._store.put(image, layers, names, index, owners, is_automatic=is_automatic)
        # Remove the same name from the default namespace, where it would shadow the new one.
        if shadowing_names := [
            add_namespace(default_namespace, name)
            for name in references
            if namespaces[name] != default_namespace
        ]:
            await self._store.untag(shadowing_names)

    async def share(self, image_id: str) -> None:
        """Do nothing: only administrators share images."""

    async def untag(self, references: Sequence[str]) -> None:
        """Delete names in the user's namespaces, and ignore all other names."""
        stored_names = self._get_projection().stored_names
        names = (stored_names.get(name, "") for name in references)
        await self._store.untag([name for name in names if self._is_own_name(name)])

    async def replace_indexes(self, indexes: Mapping[str, IndexRecord]) -> None:
        """Replace the indexes of names in the user's namespaces, and ignore all other names."""
        stored_names = self._get_projection().stored_names
        stored = {stored_names.get(name, ""): index for name, index in indexes.items()}
        await self._store.replace_indexes(
            {name: index for name, index in stored.items() if self._is_own_name(name)}
        )

    async def drop(self, image_id: str, chain_ids: Sequence[str]) -> None:
        """Remove an image from the user's namespaces, and delete it if it has no other owner."""
        store = self._store
        owners, names = store.owners.get(image_id), store.references(image_id)
        own_namespaces = [*filter(self._access.can_see, owners)]
        own_names = [*filter(self._is_own_name, names)]
        if (
            not own_namespaces
            or len(own_namespaces) < len(owners)
            or len(own_names) < len(names)
            or store.indexes.find_index_references(image_id)
            or self._is_used_by_others(image_id)
        ):
            await store.untag(own_names)
            await store.disown(image_id, own_namespaces)
            return
        used = {chain for other in store.all() if other.id != image_id for chain in other.chain_ids}
        await store.drop(image_id, [chain for chain in chain_ids if chain not in used])

    def _list_own_namespaces(self, reference: str) -> Iterable[str]:
        stored_name = self._get_projection().stored_names.get(reference, "")
        return [*self._access.own_namespaces, split_namespace(stored_name)[0]]

    def _may_abbreviate(self, image_id: str) -> bool:
        return True

    def _is_own_name(self, stored_name: str) -> bool:
        namespace, _ = split_namespace(stored_name)
        return bool(namespace) and self._access.can_see(namespace)

    def _get_projection(self) -> _VisibleImages:
        cache = self._store.view_cache
        key = (
            "scope",
            self._access.default_namespace,
            self._access.scope_names,
            self._include_shared,
        )
        if key not in cache:
            cache[key] = self._build_projection()
        projection: _VisibleImages = cache[key]
        return projection

    def _build_projection(self) -> _VisibleImages:
        source, catalog = self._store.catalog, ImageCatalog()
        catalog.images = {
            image_id: image
            for image_id, image in source.images.items()
            if self._includes_image(image_id)
        }
        stored_names = self._map_visible_names()
        for name, stored_name in stored_names.items():
            image_id = source.references[stored_name]
            catalog.images[image_id] = source.images[image_id]
            catalog.set_reference(name, image_id)
            index = source.indexes.get(stored_name)
            if index is not None and all(map(self._is_visible, index.images)):
                catalog.indexes.put(name, index)
        catalog.indexes.gc_candidates = source.indexes.gc_candidates
        return _VisibleImages(catalog, stored_names)

    def _map_visible_names(self) -> dict[str, str]:
        """Map visible to stored names, preferring the default, then scope, then shared names."""
        candidates = []
        for stored_name, image_id in self._store.by_reference().items():
            namespace, name = split_namespace(stored_name)
            is_name_visible = self._access.can_see(namespace) if namespace else self._include_shared
            if is_name_visible and self._is_visible(image_id):
                candidates.append(
                    (namespace == self._access.default_namespace, namespace, name, stored_name)
                )
        return {name: stored_name for _, _, name, stored_name in sorted(candidates)}

    def _includes_image(self, image_id: str) -> bool:
        """Return whether the view includes an image even if it has no visible name."""
        is_listed = self._include_shared or self._store.owners.is_private(image_id)
        return is_listed and self._is_visible(image_id)

    def _is_visible(self, image_id: str) -> bool:
        owners = self._store.owners
        return not owners.is_private(image_id) or any(
            map(self._access.can_see, owners.get(image_id))
        )
