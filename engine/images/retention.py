"""Pin a local image, which is in no registry, and keep it after its tag has moved.

`REPOSITORY@DIGEST` finds a local image only while it has a tag in that repository. So the image
gets a *retention tag*, such as `web:skep-1f0c3a9b7d42`. A stored digest reference would be simpler,
but trust policies and scopes take it as proof that a registry has the image.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable

from engine.images.env import ImagesEnv
from engine.images.record import IndexRecord
from skep.api.access.image_namespaces import add_namespace, split_namespace
from skep.api.references import Reference
from skep.api.types.distribution.cluster_images import get_retention_tag, is_retention_tag


def get_cluster_digest(image_id: str, index: IndexRecord | None) -> str:
    """Return the digest by which services pin a local image: its ID, or its multi-platform index.

    Unlike a manifest's digest, the ID does not depend on how a node has compressed the layers, or
    on the timestamps in a build's attestations.
    """
    return index.descriptor.digest if index and len(index.images) > 1 else image_id


def get_retention_name(reference: Reference) -> str:
    """Return the normalized retention tag of `REPOSITORY@DIGEST`."""
    return f"{reference.name}:{get_retention_tag(reference.digest)}"


async def retain(env: ImagesEnv, reference: Reference) -> None:
    """Give the image with the digest of `REPOSITORY@DIGEST` its retention tag in that repository.

    Errors:  NoSuchImage.
    """
    image, index = env.store.resolve(reference.digest), env.store.find_index(reference.digest)
    name = get_retention_name(reference)
    tagged_id = env.store.get_image_id(name)
    if env.namespace and env.store.owners.is_private(image.id):
        # The leader does not know an image's owners, so it counts only the scope's own name.
        tagged_id = env.store.unfiltered.get_image_id(add_namespace(env.namespace, name))
    if tagged_id != image.id:
        await env.store.tag(name, image, index, is_automatic=True)


async def release_retention_tags(env: ImagesEnv, names: Iterable[str]) -> None:
    """Remove the retention tags among these stored names, unless one is an image's last name.

    A last name is left to garbage collection, since the image would otherwise be dangling.
    """
    store = env.store
    released = [
        name
        for name in names
        if _is_retention_name(name)
        and (image_id := store.get_image_id(name))
        and image_id not in store.usage.awaited_ids  # a deploy has just built it
        and split_namespace(name)[1] not in store.usage.promoted_ns
        and not all(map(_is_retention_name, store.references(image_id)))
    ]
    if released:
        await store.untag(released)


async def stop_keeping(env: ImagesEnv) -> None:
    """Release all kept images, after the node has left its swarm."""
    await env.store.kept.replace(())
    env.store.usage.promoted_ns.clear()
    await release_retention_tags(env, [*env.store.by_reference()])


def _is_retention_name(name: str) -> bool:
    return is_retention_tag(name.rpartition(":")[2])


async def release_repositories(env: ImagesEnv, repositories: Collection[str]) -> None:
    """Remove the retention tags in unused repositories from the images that have other names."""

    def is_released(name: str) -> bool:
        repository = split_namespace(name)[1].rpartition(":")[0]
        return repository in repositories and _is_retention_name(name)

    names = (env.store.references(image.id) for image in env.store.all())
    shared = (name for group in names if not all(map(is_released, group)) for name in group)
    if released := [*filter(is_released, shared)]:
        await env.store.untag(released)
