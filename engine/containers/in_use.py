"""Images and networks in use by containers, checked before they are deleted."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from engine.containers.record import ContainerRecord
from engine.containers.store import ContainerStore
from engine.images.env import ContainerImageRef


def create_image_ref_lister(store: ContainerStore) -> Callable[[], Sequence[ContainerImageRef]]:
    """Return a function that lists which containers use which images.

    The function caches its result until a container changes.
    """
    cached: tuple[ContainerImageRef, ...] = ()
    cached_generation = -1

    def list_image_refs() -> tuple[ContainerImageRef, ...]:
        nonlocal cached, cached_generation
        if cached_generation != store.generation:
            cached = tuple(
                ContainerImageRef(record.id, image_id, record.state.is_running, record.stack)
                for record in store.all()
                for image_id in _image_ids(record)
            )
            cached_generation = store.generation
        return cached

    return list_image_refs


def _image_ids(record: ContainerRecord) -> set[str]:
    """Return the ids of a container's image and of the images that it mounts."""
    return {record.image_id, *(mount.image_id for mount in record.mounts if mount.image_id)}


def networks_in_use(store: ContainerStore) -> set[str]:
    """Return the names and ids of the networks of all containers, running or not."""
    return {
        ref
        for record in store.unfiltered.all()
        for name, endpoint in record.endpoints.items()
        for ref in (name, endpoint.NetworkID)
        if ref
    }
