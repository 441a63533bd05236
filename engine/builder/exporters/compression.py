"""Layers in the compression that a client wants them in."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import ExitStack

from api.errors import Unsupported
from engine.builder.env import BuildEnv
from engine.core.images.push_plan import compression

GZIP, PLAIN = "gzip", "uncompressed"

_HEAD_BYTES = 4


def packing_of(attributes: Mapping[str, str]) -> str:
    """Return the compression that an export wants, "" for that which layers have.

    Errors:  Unsupported.
    """
    packing = attributes.get("compression", "")
    if packing not in {"", GZIP, PLAIN}:
        raise Unsupported(f"unsupported layer compression type: {packing[:64]}")
    return packing


async def packed(env: BuildEnv, digest: str, packing: str, held: ExitStack) -> list[str]:
    """Return the digests of what had to be made of a layer's blob, that in the wanted form last."""
    images = env.images
    known = compression(images.blobs.head(digest, _HEAD_BYTES))
    found = [digest]
    if packing and known and known != packing:
        found.append((await images.blobs.ingest_plain(images.blobs.chunks(digest)))[0])
        held.enter_context(images.store.holding(found[-1:]))
        known = ""
    if packing == GZIP and not known:
        chunks = images.blobs.compressed(found[-1], lambda _: None).chunks()
        found.append((await images.blobs.ingest(chunks))[0])
        held.enter_context(images.store.holding(found[-1:]))
    return found
