"""The routes of the classic builder, of a deploy's builds, and of cache pruning."""

from __future__ import annotations

from functools import partial

import structlog
from starlette.requests import Request
from starlette.responses import Response

from engine.builder.cache.core.usage import sum_reclaimed_bytes
from engine.builder.cache.prune import prune
from engine.builder.classic.build import ClassicBuildSpec, ContextSource, build_classic
from engine.builder.client import RegistryCredentials
from engine.builder.deploy.serve import check_repositories, serve_build
from engine.routes.build_query import (
    parse_build_request,
    parse_context_source,
    parse_exporters,
    parse_prune_rule,
)
from engine.routes.envs import BuildKit, Builds, get_user
from engine.routes.progress import ProgressFeed, stream_progress
from skep.api.http.bodies import EmptyResponse, JsonResponse, StreamResponse, cancel_on_disconnect
from skep.api.http.hijack import UpgradeResponse
from skep.api.http.openapi import describe
from skep.api.http.query import Query
from skep.api.http.routing import Router
from skep.api.http.stream_type import RAW
from skep.api.references import parse_normalized
from skep.api.types.deploys.stack_builds import BUILD_PATH
from skep.api.types.system import BuildPruneReport
from skep.registry.core.auth import MalformedAuth, auths_from_header

log = structlog.get_logger(__name__)

router = Router()

_STACK_BUILD_QUERY = {
    "t": (str, "A repository in which the image gets its retention tag; may be repeated."),
    "node": (str, "The id of the node that builds; by default, the node that gets the request."),
}
_UPLOAD_PREFIX = f"{ContextSource.UPLOAD_REQUEST.value}:"


@router.post("/build")
async def build_image(request: Request, env: Builds, server: BuildKit, query: Query) -> Response:
    """Build an image, or receive the context for a build that another request started."""
    build_id = query.text("buildid")
    if build_id.startswith(_UPLOAD_PREFIX):
        target_id = build_id.removeprefix(_UPLOAD_PREFIX)
        await cancel_on_disconnect(
            request, env.active_builds.put_context(target_id, request.stream())
        )
        return EmptyResponse(200)
    spec = ClassicBuildSpec(
        request=parse_build_request(query, env.images.platform),
        exports=parse_exporters(query),
        credentials=_parse_credentials(request.headers.get("x-registry-config", "")),
        build_id=build_id,
        session=query.text("session"),
        user=get_user(request),
        context_source=parse_context_source(query),
        is_quiet=query.boolean("q"),
        wants_trace=query.text("version") == "2",
    )

    async def run(feed: ProgressFeed) -> None:
        await build_classic(env, server, spec, request.stream(), feed)

    return StreamResponse(await cancel_on_disconnect(request, stream_progress(env.clock, run)))


@router.post(
    BUILD_PATH,
    openapi_extra=describe(bytes, status=101, media_type=RAW, query=_STACK_BUILD_QUERY),
)
async def build_for_stack(request: Request, env: Builds, query: Query) -> Response:
    """Build an image for a stack's deploy, and receive only the files that have changed."""
    repositories = [parse_normalized(name).bare() for name in query.texts("t")]
    check_repositories(env, repositories)
    return UpgradeResponse(partial(serve_build, env, get_user(request), repositories), RAW)


@router.post("/build/prune")
async def prune_cache(env: Builds, query: Query) -> JsonResponse:
    """Prune the build cache."""
    entries = await prune(env, parse_prune_rule(query, env.clock.now_ns()))
    return JsonResponse(
        BuildPruneReport([entry.id for entry in entries] or None, sum_reclaimed_bytes(entries))
    )


@router.post("/build/cancel")
async def cancel_build(env: Builds, query: Query) -> EmptyResponse:
    """Cancel the build with a client-chosen `buildid`."""
    env.active_builds.cancel(query.text("id"))
    return EmptyResponse(200)


def _parse_credentials(header: str) -> dict[str, RegistryCredentials]:
    """Return credentials by registry. A malformed header is ignored, as in Docker."""
    try:
        auths = auths_from_header(header)
    except MalformedAuth as error:
        log.warning("registry.malformed_credentials_ignored", reason=error.message)
        return {}
    return {
        domain: RegistryCredentials(auth.username, auth.password)
        if auth.username
        else RegistryCredentials("", auth.identitytoken)
        for domain, auth in auths.items()
    }
