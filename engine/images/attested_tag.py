"""Find the attestations that an image was pushed with."""

from __future__ import annotations

from api.errors import SkepError
from engine.core.images.index_document import attested_digest
from engine.core.images.manifest import ImageIndex, read_manifest
from engine.images.env import ImagesEnv
from engine.images.record import ImageRecord
from engine.images.upload import PushTarget


async def attested_tag(
    env: ImagesEnv, target: PushTarget, image: ImageRecord
) -> tuple[bytes, str] | None:
    """Return the index by which a tag names this very image there, and its attestations.

    None for any other tag. Pushed again, the image would lose them: older versions of buildx have
    the result of a build pushed a second time.
    """
    prefix = f"{target.reference.bare()}@"
    known = [name for name in env.store.references(image.id) if name.startswith(prefix)]
    if not known:
        return None
    try:
        found = await env.registry.manifest(target.reference, target.auth)
        index = read_manifest(found.document)
    except SkepError:
        return None
    if prefix + found.digest not in known or not isinstance(index, ImageIndex):
        return None
    others = [manifest for manifest in index.manifests if not attested_digest(manifest)]
    is_one = len(others) == 1 and len(index.manifests) > 1
    return (found.document, found.media_type) if is_one else None
