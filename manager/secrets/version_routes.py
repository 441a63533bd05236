"""Routes for the versions of secrets and configs: history, usage, dry runs and rollbacks."""

from __future__ import annotations

import asyncio
from typing import Annotated, Any

from fastapi import APIRouter, Request

from manager.routing.dependencies import Cluster, body
from manager.secrets.kinds import CONFIG, SECRET, SecretOrConfigKind
from manager.secrets.queries import inspect_rotation, list_all_usage, list_history, list_usage
from manager.secrets.rollback import roll_back_secret_or_config
from manager.secrets.rotate import plan_rotation
from skep.api.http.bodies import JsonResponse
from skep.api.http.openapi import describe
from skep.api.http.principals import get_principal
from skep.api.types.contents import (
    ContentVersion,
    HistoryEntry,
    RollbackRequest,
    RotateResponse,
    RotationPlan,
    RotationStatus,
    VersionUse,
)

router = APIRouter()

_PlanBody = Annotated[ContentVersion, body(ContentVersion)]
_RollbackBody = Annotated[RollbackRequest, body(RollbackRequest, optional=True)]


def _add_routes(kind: SecretOrConfigKind[Any]) -> None:
    prefix = f"/{kind.table.kind}s"

    @router.get(f"{prefix}/{{ref}}/versions", openapi_extra=describe(list[HistoryEntry]))
    async def get_versions(ref: str, env: Cluster) -> JsonResponse:
        """List the versions of a name, newest first."""
        return JsonResponse(await asyncio.to_thread(list_history, env, kind, ref))

    @router.get(f"{prefix}/{{ref}}/usage", openapi_extra=describe(list[VersionUse]))
    async def get_usage(ref: str, env: Cluster) -> JsonResponse:
        """List the tasks, services and labels that use the versions of a name."""
        return JsonResponse(list_usage(env, kind, ref))

    @router.get(f"/cluster{prefix}/usage", openapi_extra=describe(list[VersionUse]))
    async def get_all_usage(env: Cluster) -> JsonResponse:
        """List the tasks, services and labels that use the versions of any name."""
        return JsonResponse(await list_all_usage(env, kind))

    @router.get(f"{prefix}/{{ref}}/rotation", openapi_extra=describe(RotationStatus))
    async def get_rotation(ref: str, env: Cluster) -> JsonResponse:
        """Show the progress of a version's rotation in each service."""
        view, now_ns = env.store.view(), env.store.now_ns()
        return JsonResponse(await asyncio.to_thread(inspect_rotation, view, kind, ref, now_ns))

    # A route of its own: an older leader would ignore a parameter of /rotate, and rotate.
    @router.post(f"{prefix}/{{ref}}/plan", openapi_extra=describe(RotationPlan))
    async def post_plan(ref: str, env: Cluster, version: _PlanBody) -> JsonResponse:
        """Validate a rotation and show its effects, without changing anything."""
        return JsonResponse(await plan_rotation(env, kind, ref, version.Data, version.Expires))

    @router.post(f"{prefix}/{{ref}}/rollback", openapi_extra=describe(RotateResponse))
    async def post_rollback(
        ref: str, env: Cluster, request: Request, rollback: _RollbackBody
    ) -> JsonResponse:
        """Make an older version current again, and update the services."""
        principal = get_principal(request.scope)
        return JsonResponse(
            await roll_back_secret_or_config(env, kind, ref, rollback.To, principal)
        )


for _kind in (SECRET, CONFIG):
    _add_routes(_kind)
