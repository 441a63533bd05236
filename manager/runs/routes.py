"""The routes behind `skep run`. Not in Docker's API."""

from __future__ import annotations

from typing import Annotated

from fastapi import APIRouter, Depends

from manager.routing.dependencies import Query, body, get_cluster_env
from manager.runs import operations
from manager.runs.operations import RunsEnv
from skep.api.http.bodies import EmptyResponse, JsonResponse
from skep.api.http.openapi import describe
from skep.api.types.cluster.runs import JobRunResponse, JobRunStatus, OneOffRequest, RunTask

Env = Annotated[RunsEnv, Depends(get_cluster_env)]

router = APIRouter()


@router.post(
    "/services/{ref}/one-off", openapi_extra=describe(RunTask, status=201, request=OneOffRequest)
)
async def post_one_off(
    ref: str, env: Env, request: Annotated[OneOffRequest, body(OneOffRequest)]
) -> JsonResponse:
    """Create a one-off task. Attach to its container once it is ready, and then start it."""
    return JsonResponse(await operations.create_one_off(env, ref, request), 201)


@router.post("/tasks/{ref}/start", openapi_extra=describe(None, status=204))
async def post_start(ref: str, env: Env) -> EmptyResponse:
    """Start a one-off task."""
    await operations.start_one_off(env, ref)
    return EmptyResponse(204)


@router.post("/tasks/{ref}/renew", openapi_extra=describe(RunTask))
async def post_renew(ref: str, env: Env) -> JsonResponse:
    """Keep a one-off task for another 20 seconds, and show its state."""
    return JsonResponse(await operations.renew_one_off(env, ref))


@router.post("/tasks/{ref}/remove", openapi_extra=describe(None, status=204))
async def post_remove(ref: str, env: Env) -> EmptyResponse:
    """Stop and delete a one-off task."""
    await operations.remove_one_off(env, ref)
    return EmptyResponse(204)


@router.post("/services/{ref}/job-run", openapi_extra=describe(JobRunResponse))
async def post_job_run(ref: str, env: Env) -> JsonResponse:
    """Start a run of a job now."""
    return JsonResponse(await operations.run_job(env, ref))


@router.get(
    "/services/{ref}/job-run",
    openapi_extra=describe(
        JobRunStatus, query={"iteration": (int, "The run; by default the current one.")}
    ),
)
async def get_job_run(ref: str, env: Env, query: Query) -> JsonResponse:
    """Show the state and the tasks of a job's run."""
    iteration = query.integer("iteration") if query.text("iteration") else None
    return JsonResponse(operations.inspect_job_run(env, ref, iteration))
