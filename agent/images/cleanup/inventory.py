"""Describe the node's images, and find those that nothing on the node uses."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from typing import NamedTuple

from agent.images.cleanup.core.policy import SpaceCounter
from engine.images.env import ImagesEnv
from engine.images.record import ImageRecord
from engine.images.retention import get_cluster_digest
from engine.images.store import ImageStore
from skep.api.access.image_namespaces import split_namespace
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import NotFound
from skep.api.types.distribution.cluster_images import get_retention_tag
from skep.api.types.distribution.image_cleanup import StoredImage, StoredName


class Candidate(NamedTuple):
    """An automatic image that nothing on the node uses, or the retention tags of a user's image.

    references:  the stored names to remove; `image.Names` describes them.
    image_ids:   the images to delete: this image and its other platforms. Empty for a user's image.
    """

    image: StoredImage
    references: tuple[str, ...]
    image_ids: frozenset[str]
    used_ns: int


def list_images(env: ImagesEnv) -> list[StoredImage]:
    """Describe the images in a user's view. The other platforms of an index are left out."""
    store = env.store.unfiltered
    counts = Counter(ref.image_id for ref in env.container_image_refs())
    images = []
    for image in env.store.all():
        references = [name for name in store.references(image.id) if _is_visible(env, name)]
        if references or not store.indexes.find_index_references(image.id):
            containers = sum(counts[one] for one in _list_platform_ids(store, image.id))
            images.append(_describe(store, image, references, containers))
    return images


def list_candidates(env: ImagesEnv, view: ImagesEnv) -> list[Candidate]:
    """Return the candidates that the user of `view` may remove, least recently used first."""
    used_ids = list_used_ids(env)
    candidates = (find_candidate(env, view, image.id, used_ids) for image in view.store.all())
    return sorted(filter(None, candidates), key=lambda candidate: candidate.used_ns)


def list_used_ids(env: ImagesEnv) -> set[str]:
    """Return the ids of the images that containers use, even stopped ones."""
    return {ref.image_id for ref in env.container_image_refs()}


def find_candidate(
    env: ImagesEnv, view: ImagesEnv, image_id: str, used_ids: Collection[str]
) -> Candidate | None:
    """Return what may be removed of an image, as far as this node knows."""
    store = env.store
    if (image := store.find(image_id)) is None:
        return None
    image_ids, references = _list_platform_ids(store, image_id), store.references(image_id)
    if any(one in used_ids or one in store.kept or store.is_held(one) for one in image_ids):
        return None
    digests = _list_digests(store, image)
    if any(map(store.usage.is_uploading, digests)):
        return None
    used_ns = max(image.tagged_ns, *map(store.usage.get_used_ns, image_ids))
    if not all(map(store.is_automatic, image_ids)):
        suffixes = tuple(f":{get_retention_tag(digest)}" for digest in digests)
        references = [n for n in references if n.endswith(suffixes) and _is_visible(view, n)]
        image_ids = frozenset()
        if not references:
            return None
    elif store.indexes.find_index_references(image_id) or not _is_own(view, image_id, references):
        return None
    return Candidate(_describe(store, image, references), tuple(references), image_ids, used_ns)


def create_space_counter(env: ImagesEnv) -> SpaceCounter:
    """Return a counter for the node's current images, and the content that operations hold."""

    def get_size(key: str) -> int:
        size_bytes = env.store.get_layer_size(key)
        with suppress(NotFound):  # an uncompressed base layer has one key for both forms
            size_bytes += env.blobs.size(key)
        return size_bytes

    image_ids = env.store.catalog.images
    return SpaceCounter([*iter_content(env.store, image_ids), *env.store.held()], get_size)


def iter_content(store: ImageStore, image_ids: Iterable[str]) -> Iterator[str]:
    """Yield the chain ids and the blobs of each image."""
    for image in filter(None, map(store.find, image_ids)):
        yield from {*image.chain_ids, *image.blobs}


def _describe(
    store: ImageStore, image: ImageRecord, references: Iterable[str], containers: int = 0
) -> StoredImage:
    return StoredImage(
        ID=image.id,
        Digests=_list_digests(store, image),
        Names=tuple(_describe_name(store, image, reference) for reference in references),
        Size=image.size,
        IsAutomatic=store.is_automatic(image.id),
        Containers=containers,
    )


def _describe_name(store: ImageStore, image: ImageRecord, reference: str) -> StoredName:
    namespace, name = split_namespace(reference)
    repository, _, digest = name.partition("@")
    tag = ""
    if not digest:
        repository, _, tag = name.rpartition(":")
        digest = get_cluster_digest(image.id, store.indexes.get(reference))
    return StoredName(Namespace=namespace, Repository=repository, Tag=tag, Digest=digest)


def _list_digests(store: ImageStore, image: ImageRecord) -> tuple[str, ...]:
    digests = {image.id, image.manifest_digest, image.descriptor.digest if image.descriptor else ""}
    digests.update(image.registry_manifests)
    for reference in store.references(image.id):
        digests.add(reference.partition("@")[2])
        if index := store.indexes.get(reference):
            digests.update([index.descriptor.digest, *index.images])
            digests.update(entry.listed.digest for entry in index.entries if entry.image)
    return tuple(sorted(digests - {""}))


def _list_platform_ids(store: ImageStore, image_id: str) -> frozenset[str]:
    indexes = filter(None, map(store.indexes.get, store.references(image_id)))
    return frozenset({image_id, *(other for index in indexes for other in index.images)})


def _is_visible(view: ImagesEnv, reference: str) -> bool:
    """Return whether a view includes a stored name."""
    if view.access is UNRESTRICTED or view.store is view.store.unfiltered:
        return True
    namespace, name = split_namespace(reference)
    if namespace:
        return view.access.can_see(namespace)
    return view.access.scope_names is UNRESTRICTED and view.store.get_image_id(name) is not None


def _is_own(view: ImagesEnv, image_id: str, references: Iterable[str]) -> bool:
    """Return whether an image belongs only to namespaces in which a user may remove images."""
    if view.access is UNRESTRICTED or view.store is view.store.unfiltered:
        return True
    namespaces = {*view.store.owners.get(image_id), *(split_namespace(n)[0] for n in references)}
    is_private = view.store.owners.is_private(image_id)
    return is_private and "" not in namespaces and all(map(view.access.can_see, namespaces))
