"""Builds over HTTP, for clients without BuildKit."""

from __future__ import annotations

import structlog
from fastapi import APIRouter, Request, Response

from api.http.bodies import Answer, Empty, StreamAnswer, while_connected
from api.http.query import Query
from api.types.system import BuildPruneReport
from engine.builder.cache.core.usage import reclaimed_bytes
from engine.builder.cache.prune import prune
from engine.builder.classic.build import ClassicOrder, FilesFrom, build_classic
from engine.builder.client import RegistryCredentials
from engine.core.images.auth import MalformedAuth, auths_from_header
from engine.routes.build_query import build_exports, build_request, files_from, prune_rule
from engine.routes.envs import BuildKit, Builds
from engine.routes.progress import ProgressFeed, stream_progress

log = structlog.get_logger(__name__)

router = APIRouter()

_UPLOAD = f"{FilesFrom.OTHER_REQUEST.value}:"


@router.post("/build")
async def build_image(request: Request, env: Builds, server: BuildKit, query: Query) -> Response:
    """Build an image, or receive the context for a build that another request started."""
    build_id = query.text("buildid")
    if build_id.startswith(_UPLOAD):
        name = build_id.removeprefix(_UPLOAD)
        await while_connected(request, env.active_builds.bring(name, request.stream()))
        return Empty(200)
    order = ClassicOrder(
        request=build_request(query, env.images.platform),
        exports=build_exports(query),
        logins=_logins(request.headers.get("x-registry-config", "")),
        build_id=build_id,
        session=query.text("session"),
        files=files_from(query),
        is_quiet=query.boolean("q"),
        wants_trace=query.text("version") == "2",
    )

    async def make(feed: ProgressFeed) -> None:
        await build_classic(env, server, order, request.stream(), feed)

    return StreamAnswer(await while_connected(request, stream_progress(env.clock, make)))


@router.post("/build/prune")
async def prune_cache(env: Builds, query: Query) -> Answer:
    """Prune the build cache."""
    gone = await prune(env, prune_rule(query, env.clock.now_ns()))
    return Answer(BuildPruneReport([each.id for each in gone] or None, reclaimed_bytes(gone)))


@router.post("/build/cancel")
async def cancel_build(env: Builds, query: Query) -> Empty:
    """Cancel a build, by the id that its client chose."""
    env.active_builds.cancel(query.text("id"))
    return Empty(200)


def _logins(header: str) -> dict[str, RegistryCredentials]:
    """Return logins by registry; a malformed header has none, as in Docker."""
    try:
        found = auths_from_header(header)
    except MalformedAuth as error:
        log.warning("registry.malformed_credentials_ignored", reason=error.message)
        return {}
    return {
        domain: RegistryCredentials(auth.username, auth.password)
        if auth.username
        else RegistryCredentials("", auth.identitytoken)
        for domain, auth in found.items()
    }
