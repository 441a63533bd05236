"""Inspect an image in its registry without pulling it (`GET /distribution/{name}/json`)."""

from __future__ import annotations

import asyncio

from msgspec import Struct, field

from engine.core.images.image_config import MAX_CONFIG_BYTES, parse_image_config
from engine.core.images.pull_plan import check_media_type
from engine.images.env import ImagesEnv
from skep.api.references import Reference, parse_normalized
from skep.api.types.registry import AuthConfig
from skep.registry.core.errors import RegistryUnreachable
from skep.registry.core.manifest import Descriptor, ImageIndex, OciPlatform, parse_manifest
from skep.registry.core.media_types import is_config

TIMEOUT_S = 20.0
"""Timeout for the whole lookup. `docker service create` blocks until the lookup finishes.

Docker allows 15 seconds for the first response.
"""


class DistributionInspect(Struct, frozen=True):
    """The descriptor of a remote manifest or index, and the platforms that it supports."""

    descriptor: Descriptor = field(name="Descriptor")
    platforms: list[OciPlatform] = field(name="Platforms")


async def inspect_distribution(
    env: ImagesEnv, name: str, auth: AuthConfig | None, timeout_s: float = TIMEOUT_S
) -> DistributionInspect:
    """Return the descriptor and the platforms of a remote tag or digest.

    Errors:  NotFound, InvalidArgument, Internal (registry error, network error or timeout).
    """
    reference = parse_normalized(name).with_default_tag()
    await env.check_registry(reference.domain)
    try:
        async with asyncio.timeout(timeout_s):
            return await _inspect(env, reference, auth)
    except TimeoutError as error:
        url = f"https://{reference.domain}/v2/{reference.path}/"
        raise RegistryUnreachable(url, f"no answer within {timeout_s:g} seconds") from error


async def _inspect(
    env: ImagesEnv, reference: Reference, auth: AuthConfig | None
) -> DistributionInspect:
    fetched = await env.registry.manifest(reference, auth)
    manifest = parse_manifest(fetched.document)
    check_media_type(reference.familiar, fetched.media_type, manifest)
    media_type = fetched.media_type or manifest.mediaType
    descriptor = Descriptor(mediaType=media_type, digest=fetched.digest, size=len(fetched.document))
    if isinstance(manifest, ImageIndex):
        platforms = [entry.platform for entry in manifest.manifests if entry.platform is not None]
    elif is_config(manifest.config.mediaType) and manifest.config.size <= MAX_CONFIG_BYTES:
        config = parse_image_config(await env.registry.read_blob(reference, manifest.config, auth))
        platforms = [
            OciPlatform(os=config.os, architecture=config.architecture, variant=config.variant)
        ]
    else:
        platforms = []
    return DistributionInspect(descriptor, platforms)
