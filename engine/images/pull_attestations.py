"""Pull the attestation manifests that an index lists for an image."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import ExitStack

from engine.images.add_platform import list_entries
from engine.images.core.index_document import MAX_ATTESTATION_BYTES
from engine.images.create_index import store_document
from engine.images.env import ImagesEnv
from engine.images.progress import ProgressOutput
from engine.images.record import IndexEntry
from skep.api.errors import InvalidArgument, SkepError
from skep.api.references import Reference, parse_normalized
from skep.api.types.registry import AuthConfig
from skep.registry.core.manifest import Descriptor, Manifest, parse_manifest

_TIMEOUT_S = 60


async def pull_attestations(
    env: ImagesEnv,
    name: str,
    descriptors: Sequence[Descriptor],
    auth: AuthConfig | None,
    progress: ProgressOutput,
    holds: ExitStack,
) -> list[IndexEntry]:
    """Pull a reference's missing attestations. They are optional, so failures are warnings."""
    stored = {entry.descriptor.digest for entry in list_entries(env, name)}
    repository, max_bytes = parse_normalized(name).bare(), MAX_ATTESTATION_BYTES // len(descriptors)
    try:
        async with asyncio.timeout(_TIMEOUT_S):
            return [
                await _pull_manifest(env, repository, descriptor, auth, max_bytes, holds)
                for descriptor in descriptors
                if descriptor.digest not in stored
            ]
    except TimeoutError:
        reason = f"the download took more than {_TIMEOUT_S} s"
    except SkepError as error:
        reason = error.message
    progress.report_message(f"Warning: the image's attestations were not pulled: {reason}")
    return []


async def _pull_manifest(
    env: ImagesEnv,
    repository: Reference,
    descriptor: Descriptor,
    auth: AuthConfig | None,
    max_bytes: int,
    holds: ExitStack,
) -> IndexEntry:
    fetched = await env.registry.manifest(repository.with_digest(descriptor.digest), auth)
    manifest = parse_manifest(fetched.document)
    if not isinstance(manifest, Manifest) or len(fetched.document) != descriptor.size:
        raise InvalidArgument(f"{descriptor.digest} does not match its entry in the manifest list")
    blobs = [manifest.config, *manifest.layers]
    if descriptor.size + sum(blob.size for blob in blobs) > max_bytes:
        raise InvalidArgument(f"{descriptor.digest} has more than {max_bytes} bytes")
    digests = [await store_document(env, fetched.document, holds, descriptor.digest)]
    # Stored blobs are not reused: a manifest could claim the digest of another scope's layer.
    for blob in blobs:
        content = await env.registry.read_blob(repository, blob, auth)
        digests.append(await store_document(env, content, holds, blob.digest))
    return IndexEntry(descriptor=descriptor, blobs=digests)
