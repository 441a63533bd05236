"""Routes that inspect and control canary and blue-green rollouts."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Annotated

from fastapi import APIRouter, Depends, Request
from msgspec.structs import replace

from manager.rollouts.core.machine import RolloutCommand
from manager.rollouts.env import RolloutsEnv
from manager.rollouts.operations import (
    control_rollout,
    get_rollout_series,
    inspect_rollout,
    list_rollout_results,
    list_rollouts,
)
from manager.routing.dependencies import Query, get_cluster_env
from manager.routing.local_call import IS_STALE_KEY
from skep.api.access.principal import Principal
from skep.api.errors import InvalidArgument
from skep.api.http.bodies import JsonResponse
from skep.api.http.openapi import describe
from skep.api.http.principals import get_principal
from skep.api.types.deploys.rollouts import RolloutResult, RolloutSeries, RolloutStatus

Env = Annotated[RolloutsEnv, Depends(get_cluster_env)]
RetryRollout = Callable[[RolloutsEnv, str, Principal], Awaitable[RolloutStatus]]
"""Retries a rollout. This is a service update, so manager/app.py injects it from `services/`."""

router = APIRouter()
_RETRY_COMMAND = "retry"


@router.get("/cluster/rollouts", openapi_extra=describe(list[RolloutStatus]))
async def get_rollouts(env: Env) -> JsonResponse:
    """List the rollouts in progress."""
    return JsonResponse(list_rollouts(env))


@router.get("/services/{ref}/rollout", openapi_extra=describe(RolloutStatus))
async def get_rollout(request: Request, ref: str, env: Env) -> JsonResponse:
    """Show a service's last rollout."""
    is_stale = request.scope["state"].get(IS_STALE_KEY, False)
    return JsonResponse(replace(inspect_rollout(env, ref), IsStale=is_stale))


@router.get("/services/{ref}/rollout/series", openapi_extra=describe(RolloutSeries))
async def get_series(ref: str, env: Env) -> JsonResponse:
    """Show the traffic of a service's last rollout over time."""
    return JsonResponse(get_rollout_series(env, ref))


@router.get("/services/{ref}/rollouts", openapi_extra=describe(list[RolloutResult]))
async def get_results(ref: str, env: Env) -> JsonResponse:
    """List the results of a service's past rollouts."""
    return JsonResponse(list_rollout_results(env, ref))


@router.post(
    "/services/{ref}/rollout/{verb}",
    openapi_extra=describe(
        RolloutStatus,
        query={
            "revision": (int, "Act only if the rollout is of this revision."),
            "step": (int, "Act only if the rollout is still at this step."),
            "state": (str, "Act only if the rollout still has this StateID."),
        },
    ),
)
async def post_rollout(
    request: Request, ref: str, verb: str, env: Env, query: Query
) -> JsonResponse:
    """Promote, pause, resume, abort or retry a rollout."""
    if verb == _RETRY_COMMAND:
        if query.text("state"):
            raise InvalidArgument("retry takes no state: an aborted rollout does not change")
        retry: RetryRollout = request.app.state.retry_rollout
        return JsonResponse(await retry(env, ref, get_principal(request.scope)))
    if verb not in [*RolloutCommand]:
        raise InvalidArgument(
            f"unknown verb {verb!r}: expected {', '.join([*RolloutCommand, _RETRY_COMMAND])}"
        )
    revision, step = query.integer("revision", 0), query.integer("step", 0)
    command, state_id = RolloutCommand(verb), query.text("state")
    return JsonResponse(await control_rollout(env, ref, command, revision, step, state_id=state_id))
