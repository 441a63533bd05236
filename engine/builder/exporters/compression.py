"""Convert layer blobs to the compression that an exporter requests."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import ExitStack

from engine.builder.env import BuildEnv
from engine.core.images.push_plan import detect_compression
from skep.api.errors import Unsupported

GZIP, UNCOMPRESSED = "gzip", "uncompressed"

_MAGIC_BYTES = 4


def parse_compression(attributes: Mapping[str, str]) -> str:
    """Return the requested compression, or "" to keep each layer's compression.

    Errors:  Unsupported.
    """
    requested = attributes.get("compression", "")
    if requested not in {"", GZIP, UNCOMPRESSED}:
        raise Unsupported(f"unsupported layer compression type: {requested[:64]}")
    return requested


async def convert_blob(env: BuildEnv, digest: str, requested: str, leases: ExitStack) -> list[str]:
    """Convert a blob. Return the digests of the original, any intermediate blob, and the result."""
    images = env.images
    current = detect_compression(images.blobs.head(digest, _MAGIC_BYTES))
    digests = [digest]
    if requested and current and current != requested:
        digests.append((await images.blobs.ingest_uncompressed(images.blobs.chunks(digest)))[0])
        leases.enter_context(images.store.holding(digests[-1:]))
        current = ""
    if requested == GZIP and not current:
        chunks = images.blobs.compressed(digests[-1], lambda _: None).chunks()
        digests.append((await images.blobs.ingest(chunks))[0])
        leases.enter_context(images.store.holding(digests[-1:]))
    return digests
