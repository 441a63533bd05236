"""Routes under /services."""

from __future__ import annotations

from typing import Annotated

from fastapi import APIRouter, Depends, Request
from msgspec.structs import replace
from starlette.responses import Response

from manager.rollouts.env import RolloutsEnv
from manager.routing.dependencies import DIFF_QUERY, Cluster, Query, body, get_cluster_env
from manager.routing.direct_route import DirectRoute
from manager.routing.object_version import parse_object_version
from manager.services.api_versions import SERVICE_STATUS_MIN_VERSION, restrict_spec_to_version
from manager.services.create import create_service
from manager.services.queries import inspect_service, list_services
from manager.services.remove import remove_service
from manager.services.revisions import (
    compare_service_revisions,
    list_revisions,
    roll_back_to_revision,
)
from manager.services.update import AuthSource, roll_back_service, update_service
from manager.services.volumes import list_service_volumes
from skep.api.errors import InvalidArgument
from skep.api.http.bodies import EmptyResponse, JsonResponse, get_header
from skep.api.http.lists import PageResponse, describe_list, parse_page
from skep.api.http.openapi import describe
from skep.api.http.principals import get_principal
from skep.api.http.query import Arguments
from skep.api.types.data.service_volumes import ServiceVolumes
from skep.api.types.deploys.revisions import RevisionDiff, ServiceRevision
from skep.api.types.services import (
    Service,
    ServiceCreateResponse,
    ServiceSpec,
    ServiceUpdateResponse,
)
from skep.api.versions import get_api_version

router = APIRouter()
# Scripts and `docker stack deploy` send these requests in bulk.
direct_router = APIRouter(route_class=DirectRoute)

Env = Annotated[RolloutsEnv, Depends(get_cluster_env)]


@direct_router.get("/services", openapi_extra=describe_list(Service))
async def get_services(env: Env, query: Query, request: Request) -> Response:
    """List services."""
    with_status = get_api_version(request) >= SERVICE_STATUS_MIN_VERSION and query.strict_boolean(
        "status"
    )
    page = parse_page(query, "service")
    return PageResponse(await list_services(env, query.filters(), page, with_status=with_status))


@direct_router.post("/services/create")
async def post_service(
    env: Env, request: Request, spec: Annotated[ServiceSpec, body(ServiceSpec)]
) -> JsonResponse:
    """Create a service: 409 if its name is taken."""
    auth = get_header(request.scope, b"x-registry-auth")
    spec, warnings = restrict_spec_to_version(spec, get_api_version(request))
    created = await create_service(env, spec, auth, get_principal(request.scope))
    return JsonResponse(_with_warnings(created, warnings), status=201)


@direct_router.get("/services/{ref}")
async def get_service(ref: str, env: Env, query: Query) -> JsonResponse:
    """Show one service."""
    insert_defaults = query.strict_boolean("insertDefaults")
    return JsonResponse(await inspect_service(env, ref, insert_defaults=insert_defaults))


@router.delete("/services/{ref}")
async def delete_service(ref: str, env: Env) -> EmptyResponse:
    """Remove a service."""
    await remove_service(env, ref)
    return EmptyResponse(200)


@direct_router.post("/services/{ref}/update")
async def post_service_update(
    ref: str,
    env: Env,
    query: Query,
    request: Request,
    spec: Annotated[ServiceSpec, body(ServiceSpec)],
) -> JsonResponse:
    """Update a service; `rollback=previous` reverts its last change."""
    version = parse_object_version("service", query)
    match query.text("rollback"):
        case "" | "none":
            auth = _parse_registry_auth(request, query)
            spec, warnings = restrict_spec_to_version(spec, get_api_version(request))
            updated = await update_service(
                env, ref, version, spec, auth, get_principal(request.scope)
            )
            return JsonResponse(_with_warnings(updated, warnings))
        case "previous":
            return JsonResponse(
                await roll_back_service(env, ref, version, get_principal(request.scope))
            )
        case other:
            raise InvalidArgument(f"unrecognized rollback option {other}")


@router.get("/services/{ref}/revisions", openapi_extra=describe(list[ServiceRevision]))
async def get_revisions(ref: str, env: Env) -> JsonResponse:
    """List a service's revisions, newest first."""
    return JsonResponse(await list_revisions(env, ref))


@router.get("/services/{ref}/diff", openapi_extra=describe(RevisionDiff, query=DIFF_QUERY))
async def get_service_diff(ref: str, env: Env, query: Query) -> JsonResponse:
    """Compare two revisions of a service."""
    old, new = query.integer("from"), query.integer("to")
    return JsonResponse(compare_service_revisions(env, ref, old, new))


@router.post(
    "/services/{ref}/revisions/{number}",
    openapi_extra=describe(
        ServiceUpdateResponse,
        query={
            "restoreSecrets": (bool, "Whether secrets return to the revision's versions."),
            "immediate": (bool, "Replace all tasks at once, and wait for no delay or stream."),
        },
    ),
)
async def post_revision(
    ref: str, number: int, env: Env, request: Request, query: Query
) -> JsonResponse:
    """Roll a service back to an earlier revision."""
    restores = query.strict_boolean("restoreSecrets") if query.text("restoreSecrets") else None
    principal = get_principal(request.scope)
    is_immediate = bool(query.text("immediate")) and query.strict_boolean("immediate")
    return JsonResponse(
        await roll_back_to_revision(
            env, ref, number, principal, restores, is_immediate=is_immediate
        )
    )


@router.get("/services/{ref}/volumes", openapi_extra=describe(ServiceVolumes))
async def get_service_volumes(ref: str, env: Cluster) -> JsonResponse:
    """List a service's named volumes, with their pinned nodes, copies and data-loss risks."""
    return JsonResponse(await list_service_volumes(env, ref))


def _with_warnings(
    response: ServiceCreateResponse | ServiceUpdateResponse, warnings: list[str]
) -> ServiceCreateResponse | ServiceUpdateResponse:
    if not warnings:
        return response
    return replace(response, Warnings=[*(response.Warnings or []), *warnings])


def _parse_registry_auth(request: Request, query: Arguments) -> str | AuthSource:
    """Return the request's registry credentials, or else its `registryAuthFrom`.

    Errors:  InvalidArgument.
    """
    if auth := get_header(request.scope, b"x-registry-auth"):
        return auth
    try:
        return AuthSource(query.text("registryAuthFrom") or AuthSource.SPEC)
    except ValueError:
        raise InvalidArgument("unsupported registryAuthFrom value") from None
