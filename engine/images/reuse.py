"""Let a restricted caller reuse stored blobs and layers only if it has access to their content.

The digests in manifests and archives are untrusted. Without these checks, a user could read
another user's layers just by naming their digests, or store a different blob for a shared layer.
"""

from __future__ import annotations

import asyncio
import hashlib
from collections.abc import Iterator

from engine.images.env import ImagesEnv
from engine.images.record import ImageRecord
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import Internal, InvalidArgument
from skep.api.references import Reference


def may_reuse_blob(env: ImagesEnv, source: Reference, digest: str, diff_id: str = "") -> bool:
    """Return whether the caller may use a stored blob instead of downloading it.

    A restricted caller may reuse only the layer blobs of images that `list_reusable` returns. If
    `diff_id` is given, the layer must also have that diff id.
    """
    if env.access is not UNRESTRICTED and not any(
        digest == stored_digest and diff_id in {"", stored_diff_id}
        for image in env.store.list_reusable(source.name)
        for stored_digest, stored_diff_id in _list_layers(image)
    ):
        return False
    return env.blobs.has(digest)


async def verify_diff_id(env: ImagesEnv, digest: str, diff_id: str) -> None:
    """Verify a restricted caller's blob against an unpacked layer. Errors: InvalidArgument."""
    if env.access is UNRESTRICTED or digest == diff_id:
        return
    if any((digest, diff_id) in _list_layers(image) for image in env.store.all()):
        return
    hasher = hashlib.sha256()
    try:
        async for chunk in env.blobs.uncompressed_chunks(digest):
            await asyncio.to_thread(hasher.update, chunk)
    except Internal as error:
        raise InvalidArgument(error.message) from error
    if f"sha256:{hasher.hexdigest()}" != diff_id:
        raise InvalidArgument(f"the layer {digest} does not have the diff id {diff_id}")


def _list_layers(image: ImageRecord) -> Iterator[tuple[str, str]]:
    return zip(image.layer_digests, image.diff_ids, strict=True)
