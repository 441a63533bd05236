"""Routes of images and registries: list, pull, push, tag, remove, load, save, search, log in."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from functools import partial
from typing import Annotated

import msgspec
from starlette.requests import Request
from starlette.responses import Response

from engine.builder.dockerfile.changes import apply_changes
from engine.images import attestations, import_
from engine.images.core.platform import normalize_platform, parse_platform
from engine.images.distribution import inspect_distribution, inspect_for_service, login, search
from engine.images.env import ImagesEnv
from engine.images.import_ import ImportSpec, import_image
from engine.images.inspect import inspect, list_history
from engine.images.list import CONTAINER_COUNT_SINCE, get_cached_image_list, list_images
from engine.images.load import load
from engine.images.progress import NO_PROGRESS
from engine.images.pull import parse_pull_reference, pull
from engine.images.push import push
from engine.images.remove import prune, remove
from engine.images.save import save
from engine.images.tag import tag
from engine.routes.envs import Images, Trust, get_compatibility_level
from engine.routes.guards import check_image_removal
from engine.routes.progress import ProgressFeed, stream_progress
from engine.trust.enforcer import TrustEnforcer
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import InvalidArgument, PermissionDenied, SkepError
from skep.api.filters import Filters, to_prune_filters
from skep.api.go_json import decode_like_go
from skep.api.http.bodies import (
    EmptyResponse,
    EncodedJsonResponse,
    JsonResponse,
    StreamResponse,
    body,
    cancel_on_disconnect,
)
from skep.api.http.principals import get_rights
from skep.api.http.query import Form, Query
from skep.api.http.routing import Router
from skep.api.progress import error_line
from skep.api.references import parse_normalized
from skep.api.types.registry import AuthConfig
from skep.api.versions import effective_version, get_api_version
from skep.registry.core.manifest import OciPlatform
from skep.registry.credentials import parse_credentials

router = Router()

_TAR = "application/x-tar"
_FILTER_PARAMETER_REMOVED_IN = (1, 41)
_MULTIPLE_PLATFORMS_SINCE = (1, 52)
_IDENTITY_SINCE = (1, 54)


@router.get("/images/json")
async def get_images(request: Request, env: Images, query: Query) -> Response:
    """List images."""
    version = get_api_version(request)
    query = query.drop_newer_than(version, {"shared-size": (1, 42), "manifests": (1, 47)})
    shared_size = query.boolean("shared-size")
    filters = query.filters()
    if version < _FILTER_PARAMETER_REMOVED_IN and query.text("filter"):
        filters = Filters(
            {**filters, "reference": [*filters.get("reference", ()), query.text("filter")]}
        )
    manifests = query.boolean("manifests")
    if version >= _IDENTITY_SINCE and query.boolean("identity") and not manifests:
        raise InvalidArgument("identity requires manifests=1")
    if not (filters or shared_size or manifests) and get_rights(request.scope) is UNRESTRICTED:
        return EncodedJsonResponse(get_cached_image_list(env, version))
    images = list_images(
        env,
        filters,
        shared_size=shared_size,
        manifests=manifests,
        count_containers=version >= CONTAINER_COUNT_SINCE,
        version=version,
    )
    return JsonResponse(images)


@router.post("/images/create")
async def create_image(request: Request, env: Images, trust: Trust, query: Query) -> Response:
    """Pull an image, or import one from a tar."""
    query = query.drop_newer_than(get_api_version(request), {"platform": (1, 32)})
    if query.text("fromImage"):
        auth = parse_credentials(request.headers.get("x-registry-auth", ""))
        name, tag_, platform = map(query.text, ("fromImage", "tag", "platform"))
        lines = stream_pull(env, name, tag_, platform, auth, trust)
        return StreamResponse(await cancel_on_disconnect(request, lines))
    source, spec = query.text("fromSrc"), _parse_import_spec(env, query)
    if source == "-":
        return StreamResponse(await stream_import(env, request.stream(), spec))

    async def download(feed: ProgressFeed) -> None:
        feed.report_message((await import_.import_url(env, source, spec, feed)).id)

    return StreamResponse(await cancel_on_disconnect(request, stream_progress(env.clock, download)))


async def stream_pull(
    env: ImagesEnv,
    name: str,
    tag: str,
    platform: str,
    auth: AuthConfig | None,
    trust: TrustEnforcer | None = None,
) -> AsyncIterator[bytes]:
    """Pull an image; return its progress lines, which end with the trust policy's verdicts."""

    async def fetch(feed: ProgressFeed) -> None:
        images = await pull(env, name, tag, platform, auth, feed, with_attestations=True)
        if trust is not None:
            reference = str(parse_pull_reference(name, tag))
            for verdict in await trust.verify_pulled(env, reference, images, auth):
                feed.report_message(verdict)

    return await stream_progress(env.clock, fetch)


async def stream_import(
    env: ImagesEnv, chunks: AsyncIterator[bytes], spec: ImportSpec
) -> AsyncIterator[bytes]:
    """Import a tar; return a stream whose only line has the image's id."""

    async def run(feed: ProgressFeed) -> None:
        feed.report_message((await import_image(env, chunks, spec)).id)

    return await stream_progress(env.clock, run)


def _parse_import_spec(env: Images, query: Query) -> ImportSpec:
    platform = query.text("platform")
    return ImportSpec(
        repository=query.text("repo"),
        tag=query.text("tag"),
        message=query.text("message"),
        apply_changes=partial(apply_changes, changes=query.texts("changes")),
        platform=parse_platform(platform, env.platform) if platform else None,
    )


@router.post("/images/load")
async def load_images(request: Request, env: Images, query: Query) -> Response:
    """Load the images of an archive."""
    quiet = query.boolean("quiet", default=True)
    platforms = _parse_archive_platforms(request, query)
    try:
        return StreamResponse(await stream_load(env, request.stream(), platforms, quiet=quiet))
    except PermissionDenied:
        raise
    except SkepError as error:
        # Clients expect this route's errors in the stream, with status 200.
        return EncodedJsonResponse(error_line(error.message))


async def stream_load(
    env: ImagesEnv, chunks: AsyncIterator[bytes], platforms: Sequence[OciPlatform], *, quiet: bool
) -> AsyncIterator[bytes]:
    """Load an archive; return a stream of progress (unless quiet) and the loaded images' names."""

    async def run(feed: ProgressFeed) -> None:
        async for loaded in load(env, chunks, platforms, NO_PROGRESS if quiet else feed):
            suffixes = [f": {parse_normalized(name).familiar}" for name in loaded.references]
            for suffix in suffixes or [f" ID: {loaded.image.id}"]:
                feed.report_output(f"Loaded image{suffix}\n")

    return await stream_progress(env.clock, run)


@router.get("/images/get")
async def save_images(request: Request, env: Images, query: Query) -> StreamResponse:
    """Save several images as an archive."""
    return StreamResponse(
        save(env, query.texts("names"), _parse_archive_platforms(request, query)), _TAR
    )


@router.get("/images/search")
async def search_images(request: Request, env: Images, query: Query) -> JsonResponse:
    """Search a registry."""
    auth = parse_credentials(request.headers.get("x-registry-auth", ""))
    limit = query.integer("limit", 0)
    return JsonResponse(await search(env, query.text("term"), limit, query.filters(), auth))


@router.post("/images/prune")
async def prune_images(request: Request, env: Images, query: Form) -> JsonResponse:
    """Remove unused images."""
    filters = to_prune_filters(query.filters(), get_compatibility_level(request))
    return JsonResponse(await prune(env, filters))


@router.get("/images/{name:path}/get")
async def save_image(name: str, request: Request, env: Images, query: Query) -> StreamResponse:
    """Save one image as an archive."""
    return StreamResponse(save(env, [name], _parse_archive_platforms(request, query)), _TAR)


@router.get("/images/{name:path}/json")
async def get_image(name: str, request: Request, env: Images, query: Query) -> JsonResponse:
    """Inspect an image."""
    query = query.drop_newer_than(
        get_api_version(request), {"manifests": (1, 48), "platform": (1, 49)}
    )
    platform, manifests = _parse_first_platform(query), query.boolean("manifests")
    if manifests and platform:
        raise InvalidArgument("conflicting options: manifests and platform options cannot both be "
                              "set")  # fmt: skip
    version = effective_version(get_api_version(request), request.headers.get("user-agent", ""))
    return JsonResponse(inspect(env, name, version=version, platform=platform, manifests=manifests))


@router.get("/images/{name:path}/history")
async def get_history(name: str, request: Request, env: Images, query: Query) -> JsonResponse:
    """Show an image's history."""
    query = query.drop_newer_than(get_api_version(request), {"platform": (1, 48)})
    return JsonResponse(list_history(env, name, _parse_first_platform(query)))


@router.get("/images/{name:path}/attestations")
async def get_attestations(name: str, env: Images, query: Query) -> JsonResponse:
    """List the in-toto statements of an image."""
    if len(_parse_platforms(query)) > 1:
        raise InvalidArgument("only one platform can be requested")
    statements = await attestations.list_attestations(
        env,
        name,
        _parse_first_platform(query),
        query.texts("type"),
        with_statements=query.boolean("statement"),
    )
    return JsonResponse(statements)


@router.post("/images/{name:path}/tag")
async def tag_image(name: str, env: Images, query: Form) -> EmptyResponse:
    """Tag an image."""
    await tag(env, name, query.text("repo"), query.text("tag"))
    return EmptyResponse(201)


@router.post("/images/{name:path}/push")
async def push_image(name: str, request: Request, env: Images, query: Query) -> StreamResponse:
    """Push an image, or every tag of a repository."""
    auth = parse_credentials(request.headers.get("x-registry-auth", ""))
    query = query.drop_newer_than(get_api_version(request), {"platform": (1, 46)})
    lines = stream_push(env, name, query.text("tag"), _parse_first_platform(query), auth)
    return StreamResponse(await lines)


async def stream_push(
    env: ImagesEnv, name: str, tag: str, platform: OciPlatform | None, auth: AuthConfig | None
) -> AsyncIterator[bytes]:
    """Push an image; return its progress lines."""

    async def send(feed: ProgressFeed) -> None:
        await push(env, name, tag, platform, auth, feed)

    return await stream_progress(env.clock, send)


@router.delete("/images/{name:path}")
async def remove_image(name: str, request: Request, env: Images, query: Query) -> JsonResponse:
    """Remove or untag an image."""
    query = query.drop_newer_than(get_api_version(request), {"platforms": (1, 50)})
    platforms = _parse_platforms(query, "platforms")
    check_image_removal(request, name)
    return JsonResponse(await remove(env, name, force=query.boolean("force"), platforms=platforms))


def _parse_first_platform(query: Query) -> OciPlatform | None:
    """Return the first `platform` parameter, if any. Errors: InvalidArgument."""
    platforms = _parse_platforms(query)
    return platforms[0] if platforms else None


def _parse_archive_platforms(request: Request, query: Query) -> list[OciPlatform]:
    """Return the platforms to save or load. Errors: InvalidArgument."""
    version = get_api_version(request)
    platforms = _parse_platforms(query.drop_newer_than(version, {"platform": (1, 48)}))
    if len(platforms) > 1 and version < _MULTIPLE_PLATFORMS_SINCE:
        raise InvalidArgument(
            "multiple platform parameters are not supported in this API version; "
            "use API version 1.52 or later"
        )
    return platforms


def _parse_platforms(query: Query, name: str = "platform") -> list[OciPlatform]:
    """Parse all values of a query parameter as JSON platforms. Errors: InvalidArgument."""
    return [_decode_platform(value) for value in query.texts(name) if value]


def _decode_platform(text: str) -> OciPlatform:
    try:
        return normalize_platform(decode_like_go(text, OciPlatform))
    except msgspec.MsgspecError as error:
        raise InvalidArgument(f"failed to parse platform: {error}") from error


@router.post("/auth")
async def post_auth(env: Images, auth: Annotated[AuthConfig, body(AuthConfig)]) -> JsonResponse:
    """Check credentials. Returns 401 if the registry rejects them."""
    return JsonResponse(await login(env, auth))


@router.get("/distribution/{name:path}/json")
async def get_distribution(request: Request, env: Images, name: str) -> JsonResponse:
    """Describe an image in its registry, or else on the swarm's nodes: digest, size, platforms."""
    auth = parse_credentials(request.headers.get("x-registry-auth", ""))
    if find_local_image := getattr(request.app.state, "find_local_image", None):
        return JsonResponse(await inspect_for_service(env, name, auth, find_local_image))
    return JsonResponse(await inspect_distribution(env, name, auth))
