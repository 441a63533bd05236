"""Detect that a tag already points to an index of an image and its attestations."""

from __future__ import annotations

from engine.core.images.index_document import attested_digest
from engine.images.env import ImagesEnv
from engine.images.record import ImageRecord
from engine.images.upload import PushTarget
from skep.api.errors import SkepError
from skep.registry.core.manifest import ImageIndex, parse_manifest


async def fetch_attested_index(
    env: ImagesEnv, target: PushTarget, image: ImageRecord
) -> tuple[bytes, str] | None:
    """Fetch the remote tag's index if it lists only this image and its attestations.

    Returns the index document and its media type, or None for any other tag. Older versions of
    buildx push the result of a build a second time, and that push would otherwise replace the index
    and drop the attestations.
    """
    prefix = f"{target.reference.bare()}@"
    repo_digests = [name for name in env.store.references(image.id) if name.startswith(prefix)]
    if not repo_digests:
        return None
    try:
        fetched = await env.registry.manifest(target.reference, target.auth)
        index = parse_manifest(fetched.document)
    except SkepError:
        return None
    if prefix + fetched.digest not in repo_digests or not isinstance(index, ImageIndex):
        return None
    images = [manifest for manifest in index.manifests if not attested_digest(manifest)]
    is_attested_image = len(images) == 1 and len(index.manifests) > 1
    return (fetched.document, fetched.media_type) if is_attested_image else None
