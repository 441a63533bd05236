"""Routes of `docker cp`, `docker export`, `docker diff` and `docker commit`."""

from __future__ import annotations

from dataclasses import replace
from functools import partial
from typing import Annotated

from starlette.requests import Request
from starlette.responses import Response

from engine.builder.dockerfile.changes import apply_changes
from engine.containers.archive import PutArchiveOptions, export, get_archive, path_stat, put_archive
from engine.containers.commit import CommitRequest, changes, commit
from engine.routes.envs import Containers, Images
from engine.routes.guards import get_guard
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.http.bodies import EmptyResponse, JsonResponse, StreamResponse, body
from skep.api.http.query import Query
from skep.api.http.request_body import RequestBody
from skep.api.http.routing import Router
from skep.api.types.containers import ContainerConfig
from skep.api.types.exec import ExecCreateResponse

router = Router()

_PATH_STAT_HEADER = "X-Docker-Container-Path-Stat"
_TAR = "application/x-tar"


@router.head("/containers/{ref:path}/archive")
async def stat_path(ref: str, query: Query, env: Containers) -> Response:
    """Stat a path in a container, and send the result in a header. Returns 404 if missing."""
    return Response(headers={_PATH_STAT_HEADER: await path_stat(env, ref, query.text("path"))})


@router.get("/containers/{ref:path}/archive")
async def read_path(ref: str, query: Query, env: Containers) -> Response:
    """Send a path in a container as a tar. Returns 404 if it is missing."""
    stat, chunks = await get_archive(env, ref, query.text("path"))
    return StreamResponse(chunks, _TAR, headers={_PATH_STAT_HEADER: stat})


@router.put("/containers/{ref:path}/archive")
async def write_path(request: Request, ref: str, query: Query, env: Containers) -> Response:
    """Extract a tar into a container. Returns 400 (malformed), 403 (read-only) or 404."""
    options = PutArchiveOptions(
        no_overwrite_dir_non_dir=query.boolean("noOverwriteDirNonDir"),
        copy_uid_gid=query.boolean("copyUIDGID"),
    )
    await put_archive(env, ref, query.text("path"), RequestBody(request), options)
    return EmptyResponse(200)


@router.get("/containers/{ref:path}/export")
async def export_container(ref: str, env: Containers) -> Response:
    """Send a container's rootfs as a tar."""
    return StreamResponse(await export(env, ref), "application/octet-stream")


@router.get("/containers/{ref:path}/changes")
async def container_changes(ref: str, env: Containers) -> Response:
    """List a container's changes to its image's files; null if there are none."""
    return JsonResponse(await changes(env, ref))


@router.post("/commit")
async def commit_container(
    request: Request,
    query: Query,
    env: Containers,
    images: Images,
    config: Annotated[ContainerConfig, body(ContainerConfig, optional=True, has_ports=True)],
) -> Response:
    """Create an image from a container. Returns 201 with the image id, or 404."""
    spec = CommitRequest(
        repository=query.text("repo"),
        tag=query.text("tag"),
        author=query.text("author"),
        comment=query.text("comment"),
        pause=query.boolean("pause", default=not query.text("pause")),
        apply_changes=partial(apply_changes, changes=query.texts("changes")),
        config=config,
    )
    ref = query.text("container")
    if (guard := get_guard(request)) is not UNRESTRICTED:
        ref = guard.resolve_commit(ref)
    env = replace(env, images=images)
    return JsonResponse(ExecCreateResponse(Id=await commit(env, ref, spec)), status=201)
