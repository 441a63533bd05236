"""Routes under /stacks."""

from __future__ import annotations

from functools import partial
from typing import Annotated, TypeVar

from fastapi import APIRouter, Depends, Request, Response
from msgspec.structs import replace

from manager.rollouts.env import RolloutsEnv
from manager.routing.dependencies import DIFF_QUERY, Query, body, get_cluster_env
from manager.stacks.builds import BuildPlanEnv, plan_stack_builds
from manager.stacks.core.history import get_settings
from manager.stacks.deploy import deploy_stack, plan_stack
from manager.stacks.manual_rollback import plan_rollback, roll_back_stack
from manager.stacks.rollback.service import plan_service_rollback
from manager.stacks.status import (
    compare_stack_revisions,
    inspect_errors,
    list_history,
    list_stacks,
    report_stack,
)
from manager.stacks.task_output import add_health_output
from manager.stacks.write.removal import remove_history
from manager.tasks.index_cache import Indexes
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.compatibility import limit_level_for_client
from skep.api.errors import InvalidArgument
from skep.api.http.bodies import JsonResponse
from skep.api.http.openapi import describe
from skep.api.http.principals import get_principal, get_rights
from skep.api.types.deploys.revisions import RevisionDiff, ServiceRollbackPlan
from skep.api.types.deploys.stack_builds import BuildPlanRequest, PlannedBuild
from skep.api.types.deploys.stacks import (
    StackDefaults,
    StackDeployRequest,
    StackDeployResponse,
    StackErrors,
    StackHistoryEntry,
    StackPlan,
    StackRollbackPlan,
    StackRollbackRequest,
    StackSettings,
    StackStatus,
)

Env = Annotated[RolloutsEnv, Depends(get_cluster_env)]
_BuildEnv = Annotated[BuildPlanEnv, Depends(get_cluster_env)]

_ResultT = TypeVar(
    "_ResultT", StackStatus, StackSettings, StackPlan, StackRollbackPlan, StackDeployResponse
)

router = APIRouter()

_DeployBody = Annotated[StackDeployRequest, body(StackDeployRequest)]
_BuildPlanBody = Annotated[BuildPlanRequest, body(BuildPlanRequest)]
_RollbackBody = Annotated[StackRollbackRequest, body(StackRollbackRequest, optional=True)]
_REVISION_QUERY = {"revision": (int, "The revision to show, instead of the newest.")}


@router.get("/stacks", openapi_extra=describe(list[StackStatus]))
async def get_stacks(env: Env, request: Request) -> JsonResponse:
    """List stacks."""
    return JsonResponse([_limit_defaults(request, stack) for stack in list_stacks(env)])


@router.get("/stacks/{name}", openapi_extra=describe(StackStatus, query=_REVISION_QUERY))
async def get_stack(
    name: str, env: Env, indexes: Indexes, query: Query, request: Request
) -> JsonResponse:
    """Show a stack's services, and the progress or result of its deploy."""
    number = query.integer("revision", 0)
    status = await report_stack(env, name, number, indexes)
    open_stream = request.app.state.open_stream
    status = await add_health_output(status, env.store.view(), env.store.now_ns(), open_stream)
    return JsonResponse(_limit_defaults(request, status))


@router.get("/stacks/{name}/revisions", openapi_extra=describe(list[StackHistoryEntry]))
async def get_stack_revisions(name: str, env: Env) -> JsonResponse:
    """List a stack's revisions, newest first."""
    return JsonResponse(list_history(env, name))


@router.delete("/stacks/{name}/revisions", openapi_extra=describe(None, status=204))
async def delete_stack_revisions(name: str, env: Env) -> Response:
    """Delete the history of a stack: 409 while it has services, or a deploy in progress."""
    await env.store.update(partial(remove_history, stack=name))
    return Response(status_code=204)


@router.get("/stacks/{name}/settings", openapi_extra=describe(StackSettings))
async def get_stack_settings(name: str, env: Env, request: Request) -> JsonResponse:
    """Show the defaults and the project of a stack, or those that a new stack would get."""
    return JsonResponse(
        _limit_defaults(request, get_settings(await env.store.read_current(), name))
    )


@router.get("/stacks/{name}/errors", openapi_extra=describe(StackErrors))
async def get_stack_errors(name: str, env: Env) -> JsonResponse:
    """List a stack's services whose requests are failing."""
    return JsonResponse(inspect_errors(env, name))


@router.get("/stacks/{name}/diff", openapi_extra=describe(RevisionDiff, query=DIFF_QUERY))
async def get_stack_diff(name: str, env: Env, query: Query, request: Request) -> JsonResponse:
    """Compare the services of two revisions of a stack."""
    if (rights := get_rights(request.scope)) is not UNRESTRICTED:
        rights.require("inspect", "service", name)
    old, new = query.integer("from"), query.integer("to")
    return JsonResponse(compare_stack_revisions(env, name, old, new))


@router.post("/stacks/{name}/plan", openapi_extra=describe(StackPlan))
async def post_stack_plan(
    name: str, env: Env, request: Request, deploy: _DeployBody
) -> JsonResponse:
    """Show the changes and errors of a deploy, without changing anything."""
    _check_name(name, deploy)
    return JsonResponse(_limit_defaults(request, await plan_stack(env, deploy)))


@router.post("/stacks/{name}/builds/plan", openapi_extra=describe(list[PlannedBuild]))
async def post_stack_build_plan(name: str, env: _BuildEnv, request: _BuildPlanBody) -> JsonResponse:
    """Show the node and the platforms of each build, and the images that it need not replace."""
    return JsonResponse(await plan_stack_builds(env, name, request))


@router.post("/stacks/{name}/deploy", openapi_extra=describe(StackDeployResponse))
async def post_stack_deploy(
    name: str, env: Env, request: Request, deploy: _DeployBody
) -> JsonResponse:
    """Start a deploy: 400 with all errors if the stack is invalid, 409 during another deploy."""
    _check_name(name, deploy)
    response = await deploy_stack(env, deploy, get_principal(request.scope))
    return JsonResponse(_limit_defaults(request, response))


@router.post("/stacks/{name}/rollback", openapi_extra=describe(StackDeployResponse))
async def post_stack_rollback(
    name: str, env: Env, request: Request, rollback: _RollbackBody
) -> JsonResponse:
    """Deploy an earlier revision again, or undo the deploy in progress."""
    response = await roll_back_stack(env, name, rollback, get_principal(request.scope))
    return JsonResponse(_limit_defaults(request, response))


@router.post("/stacks/{name}/rollback/plan", openapi_extra=describe(StackRollbackPlan))
async def post_stack_rollback_plan(
    name: str, env: Env, request: Request, rollback: _RollbackBody
) -> JsonResponse:
    """Show the changes, hazards and errors of a rollback, without changing anything."""
    return JsonResponse(_limit_defaults(request, await plan_rollback(env, name, rollback)))


@router.post("/services/{ref}/revisions/{number}/plan", openapi_extra=describe(ServiceRollbackPlan))
async def post_service_rollback_plan(ref: str, number: int, env: Env) -> JsonResponse:
    """Show the changes and hazards of a service's rollback, without changing anything."""
    return JsonResponse(await plan_service_rollback(env, ref, number))


def _limit_defaults(request: Request, result: _ResultT) -> _ResultT:
    """Return a result with defaults that the client can decode."""
    if result.Defaults is None:
        return result
    level = limit_level_for_client(result.Defaults.level, request.headers.get("user-agent", ""))
    return replace(result, Defaults=StackDefaults.from_level(level))


def _check_name(name: str, deploy: StackDeployRequest) -> None:
    if deploy.Spec.Name != name:
        raise InvalidArgument("the stack's name in the path differs from Spec.Name")
