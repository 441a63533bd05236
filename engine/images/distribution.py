"""Query a registry without pulling: inspect an image, log in, and search."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping
from contextlib import suppress

from msgspec import Struct, field

from engine.images.core.image_config import MAX_CONFIG_BYTES, parse_image_config
from engine.images.core.platform import parse_platform
from engine.images.core.pull_plan import check_media_type
from engine.images.env import ImagesEnv
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.behavior_changes.v0_4 import PINNED_LOCAL_IMAGES
from skep.api.errors import SkepError
from skep.api.references import Reference, parse_normalized
from skep.api.types.distribution.cluster_images import ImageQuery, ReportedImage
from skep.api.types.registry import AuthConfig, AuthResponse
from skep.registry.core.auth import expand_auth_field, registry_domain
from skep.registry.core.errors import RegistryUnreachable
from skep.registry.core.manifest import (
    OCI_CONFIG,
    OCI_INDEX,
    Descriptor,
    ImageIndex,
    OciPlatform,
    is_config,
    parse_manifest,
)
from skep.registry.core.search import (
    SearchResult,
    build_search_query,
    check_filters,
    matches_filters,
    split_term,
)

TIMEOUT_S = 20.0
"""Timeout for the whole lookup. `docker service create` blocks until the lookup finishes.

Docker allows 15 seconds for the first response.
"""
_TIMEOUT_WITH_LOCAL_IMAGE_S = 10.0

FindLocalImage = Callable[[ImageQuery], Awaitable[ReportedImage | None]]
"""Asks the swarm for an image that only its nodes have; returns None outside a swarm."""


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


async def inspect_for_service(
    env: ImagesEnv, name: str, auth: AuthConfig | None, find_local_image: FindLocalImage
) -> DistributionInspect:
    """Describe the image that a service with this name would run, so that a client can pin it.

    A tag means the registry's image. If no registry resolves it, it means the newest image of that
    name that was built or loaded on any node, unless a service runs the tag from its registry.
    Errors:  as `inspect_distribution`.
    """
    if PINNED_LOCAL_IMAGES.is_disabled_at(env.settings.compatibility_level):
        return await inspect_distribution(env, name, auth)
    reference = parse_normalized(name).with_default_tag()
    namespaces = None
    if env.access is not UNRESTRICTED and env.namespace:
        namespaces = sorted(env.access.own_namespaces)
    query = ImageQuery(Reference=str(reference), Namespaces=namespaces)
    local = await find_local_image(query)
    if local is None:
        return await inspect_distribution(env, name, auth)
    is_image_id = reference.digest == local.Digest and len(local.Platforms) == 1
    if not is_image_id:
        with suppress(SkepError):
            return await inspect_distribution(env, name, auth, _TIMEOUT_WITH_LOCAL_IMAGE_S)
    media_type = OCI_INDEX if len(local.Platforms) > 1 else OCI_CONFIG
    # No registry reports a size of 0, so clients tell a local image by it.
    return DistributionInspect(
        Descriptor(mediaType=media_type, digest=reference.digest or local.Digest, size=0),
        [parse_platform(platform, env.platform) for platform in local.Platforms],
    )


async def _inspect(
    env: ImagesEnv, reference: Reference, auth: AuthConfig | None
) -> DistributionInspect:
    fetched = await env.registry.resolve(reference, auth)
    manifest = parse_manifest(fetched.document)
    check_media_type(reference.familiar, fetched.media_type, manifest)
    media_type = fetched.media_type or manifest.mediaType
    descriptor = Descriptor(mediaType=media_type, digest=fetched.digest, size=len(fetched.document))
    if isinstance(manifest, ImageIndex):
        platforms = [entry.platform for entry in manifest.manifests if entry.platform is not None]
    elif is_config(manifest.config.mediaType) and manifest.config.size <= MAX_CONFIG_BYTES:
        config = parse_image_config(await env.registry.read_blob(reference, manifest.config, auth))
        platforms = [config.platform]
    else:
        platforms = []
    return DistributionInspect(descriptor, platforms)


async def login(env: ImagesEnv, auth: AuthConfig) -> AuthResponse:
    """Log in to the registry, and return its identity token, if any. Nothing is stored.

    Errors:  LoginFailed (401), Internal (registry unreachable).
    """
    await env.check_registry(parse_normalized(f"{registry_domain(auth.serveraddress)}/x").domain)
    return AuthResponse("Login Succeeded", await env.registry.login(expand_auth_field(auth)))


async def search(
    env: ImagesEnv,
    term: str,
    limit: int,
    filters: Mapping[str, Collection[str]],
    auth: AuthConfig | None,
) -> list[SearchResult]:
    """Search Docker Hub, or the registry named before the first slash.

    A `limit` of 0 selects the default.
    Errors:  InvalidArgument, SearchNotSupported, Internal (network or registry error).
    """
    check_filters(filters)
    domain, repository_term = split_term(term)
    await env.check_registry(domain)
    results = await env.registry.search(domain, build_search_query(repository_term, limit), auth)
    return [result for result in results if matches_filters(result, filters)]
