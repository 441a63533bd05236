"""Pin a local image, which is in no registry, and keep it after its tag has moved.

`REPOSITORY@DIGEST` finds a local image only while it has a tag in that repository. So the image
gets a *retention tag*, such as `web:skep-1f0c3a9b7d42`. A stored digest reference would be simpler,
but trust policies and scopes take it as proof that a registry has the image.
"""

from __future__ import annotations

from engine.images.env import ImagesEnv
from engine.images.record import IndexRecord
from skep.api.references import Reference
from skep.api.types.cluster_images import get_retention_tag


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
    if env.store.get_image_id(name) != image.id:
        await env.store.tag(name, image, index, is_automatic=True)
