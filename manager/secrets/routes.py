"""Routes under /secrets and /configs: Docker's API, plus history, usage and rollbacks."""

from __future__ import annotations

import asyncio
from typing import Annotated, Any

from fastapi import APIRouter, Depends, Request
from msgspec import UNSET
from msgspec.structs import replace
from starlette.responses import Response

from manager.rollouts.env import RolloutsEnv
from manager.routing.dependencies import Cluster, Query, body, get_cluster_env
from manager.routing.object_version import parse_object_version
from manager.secrets.kinds import CONFIG, SECRET, SecretOrConfigKind
from manager.secrets.operations import (
    create_object,
    inspect_object,
    list_objects,
    remove_object,
    update_secret_or_config,
)
from manager.secrets.queries import (
    inspect_errors,
    inspect_rotation,
    list_all_usage,
    list_history,
    list_usage,
)
from manager.secrets.revoke import revoke_version
from manager.secrets.rollback import roll_back_secret_or_config
from manager.secrets.rotate import (
    plan_rotation,
    prepare_variable_rotation,
    rotate_secret_or_config,
    simulate_rotation,
)
from skep.api.errors import InvalidArgument
from skep.api.http.bodies import EmptyResponse, JsonResponse
from skep.api.http.lists import PageResponse, describe_list, parse_page
from skep.api.http.openapi import describe
from skep.api.http.principals import get_principal
from skep.api.types.configs import Config
from skep.api.types.deploys.contents import (
    ContentVersion,
    HistoryEntry,
    RevokeRequest,
    RevokeResponse,
    RollbackRequest,
    RotateResponse,
    RotationErrors,
    RotationPlan,
    RotationStatus,
    VersionUse,
)
from skep.api.types.secrets import Secret
from skep.api.versions import format_version, get_api_version

_TEMPLATING_SINCE = (1, 37)

router = APIRouter()

_LeaderEnv = Annotated[RolloutsEnv, Depends(get_cluster_env)]
_PlanBody = Annotated[ContentVersion, body(ContentVersion)]
_RollbackBody = Annotated[RollbackRequest, body(RollbackRequest, optional=True)]


def _render_rotation(response: RotateResponse, request: ContentVersion) -> JsonResponse:
    return JsonResponse(replace(response, SkipsCanary=request.SkipCanary or UNSET))


def _add_routes(kind: SecretOrConfigKind[Any], item_type: type[Any]) -> None:
    resource = kind.table.kind
    prefix = f"/{resource}s"
    spec_body = body(kind.spec)

    @router.get(prefix, openapi_extra=describe_list(item_type))
    async def get_all(env: Cluster, query: Query) -> Response:
        """List the objects."""
        page = parse_page(query, resource)
        return PageResponse(await list_objects(env, kind, query.filters(), page))

    @router.post(f"{prefix}/create")
    async def post(env: Cluster, request: Request, spec: Any = spec_body) -> JsonResponse:
        """Create an object: 409 if its name is taken."""
        if spec.Templating is not None and get_api_version(request) < _TEMPLATING_SINCE:
            raise InvalidArgument(
                f"{resource} templating is not supported on the specified API version: "
                f"{format_version(get_api_version(request))}"
            )
        author = get_principal(request.scope).author
        return JsonResponse(await create_object(env, kind, spec, author), status=201)

    @router.get(f"{prefix}/{{ref}}")
    async def get_one(ref: str, env: Cluster) -> JsonResponse:
        """Show an object."""
        return JsonResponse(await inspect_object(env, kind, ref))

    @router.delete(f"{prefix}/{{ref}}")
    async def delete(ref: str, env: Cluster) -> EmptyResponse:
        """Remove an object: 400 while services use it."""
        await remove_object(env, kind, ref)
        return EmptyResponse()

    @router.post(f"{prefix}/{{ref}}/update")
    async def post_update(
        ref: str, env: Cluster, query: Query, request: Request, spec: Any = spec_body
    ) -> EmptyResponse:
        """Update the labels. With automatic rotation enabled, new data creates a new version."""
        version = parse_object_version(resource, query)
        await update_secret_or_config(env, kind, ref, version, spec, get_principal(request.scope))
        return EmptyResponse(200)

    @router.post(f"{prefix}/{{ref}}/rotate", openapi_extra=describe(RotateResponse))
    async def post_rotate(
        ref: str,
        env: Cluster,
        request: Request,
        version: Annotated[ContentVersion, body(ContentVersion)],
    ) -> JsonResponse:
        """Create a new version under the same name."""
        rotation = await rotate_secret_or_config(
            env,
            kind,
            ref,
            version.Data,
            get_principal(request.scope),
            expires=version.Expires,
            skips_canary=version.SkipCanary,
        )
        return _render_rotation(rotation, version)


def _add_version_routes(kind: SecretOrConfigKind[Any]) -> None:
    prefix = f"/{kind.table.kind}s"

    @router.get(f"{prefix}/{{ref}}/versions", openapi_extra=describe(list[HistoryEntry]))
    async def get_versions(ref: str, env: Cluster) -> JsonResponse:
        """List the versions of a secret or config, newest first."""
        return JsonResponse(await asyncio.to_thread(list_history, env, kind, ref))

    @router.get(f"{prefix}/{{ref}}/usage", openapi_extra=describe(list[VersionUse]))
    async def get_usage(ref: str, env: Cluster) -> JsonResponse:
        """List the tasks, services and labels that use any version of a secret or config."""
        return JsonResponse(list_usage(env, kind, ref))

    @router.get(f"/cluster{prefix}/usage", openapi_extra=describe(list[VersionUse]))
    async def get_all_usage(env: Cluster) -> JsonResponse:
        """List the tasks, services and labels that use each secret or config."""
        return JsonResponse(await list_all_usage(env, kind))

    @router.get(f"{prefix}/{{ref}}/rotation", openapi_extra=describe(RotationStatus))
    async def get_rotation(ref: str, env: Cluster) -> JsonResponse:
        """Show the progress of a version's rotation in each service."""
        view, now_ns = env.store.view(), env.store.now_ns()
        return JsonResponse(await asyncio.to_thread(inspect_rotation, view, kind, ref, now_ns))

    @router.get(f"{prefix}/{{ref}}/errors", openapi_extra=describe(RotationErrors))
    async def get_errors(ref: str, env: _LeaderEnv) -> JsonResponse:
        """List the services whose requests have been failing since they took a version."""
        return JsonResponse(inspect_errors(env, kind, ref))

    # A separate route: an older leader would ignore a dry-run parameter on /rotate, and rotate.
    @router.post(f"{prefix}/{{ref}}/plan", openapi_extra=describe(RotationPlan))
    async def post_plan(ref: str, env: Cluster, version: _PlanBody) -> JsonResponse:
        """Validate a rotation and show its effects, without changing anything."""
        plan = await plan_rotation(
            env, kind, ref, version.Data, version.Expires, skips_canary=version.SkipCanary
        )
        return JsonResponse(plan)

    @router.post(f"{prefix}/{{ref}}/rollback", openapi_extra=describe(RotateResponse))
    async def post_rollback(
        ref: str, env: Cluster, request: Request, rollback: _RollbackBody
    ) -> JsonResponse:
        """Make an older version current again, and update the services."""
        principal = get_principal(request.scope)
        return JsonResponse(
            await roll_back_secret_or_config(env, kind, ref, rollback.To, principal)
        )


# Separate routes: an older leader would ignore a new field, and replace the whole file.
@router.post("/secrets/{ref}/variables/{variable}/rotate", openapi_extra=describe(RotateResponse))
async def post_variable_rotate(
    ref: str, variable: str, env: Cluster, request: Request, value: _PlanBody
) -> JsonResponse:
    """Create a new version of a `.env` secret in which one variable has another value."""
    author = get_principal(request.scope).author
    rotation = prepare_variable_rotation(ref, variable, value, author, env.rights)
    return _render_rotation(await env.store.update(rotation), value)


@router.post("/secrets/{ref}/variables/{variable}/plan", openapi_extra=describe(RotationPlan))
async def post_variable_plan(
    ref: str, variable: str, env: Cluster, value: _PlanBody
) -> JsonResponse:
    """Validate the rotation of one variable and show its effects, without changing anything."""
    rotation = prepare_variable_rotation(ref, variable, value, "", env.rights)
    return JsonResponse(await simulate_rotation(env, SECRET, rotation))


@router.post("/secrets/{ref}/revoke", openapi_extra=describe(RevokeResponse))
async def post_revoke(
    ref: str, env: Cluster, revoke: Annotated[RevokeRequest, body(RevokeRequest)]
) -> JsonResponse:
    """Erase an older version, and refuse its value from now on: 409 while it is in use."""
    return JsonResponse(await revoke_version(env, ref, revoke.Version))


_add_routes(SECRET, Secret)
_add_routes(CONFIG, Config)
_add_version_routes(SECRET)
_add_version_routes(CONFIG)
