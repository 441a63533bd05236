"""FastAPI dependencies that give routes their environments, which wiring.py sets on the app."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial
from typing import Annotated, Any

from fastapi import Depends, Request

from manager.access.audited_store import AuditedStore
from manager.access.store import (
    _concerns_stacks,
    _guard_against_lockout,
    restrict,
)
from manager.monitoring.events.env import EventsEnv
from manager.raft.leadership import ApiRequest, ApiResponse
from manager.routing.env import ClusterEnv, ManagerEnv
from manager.routing.local_call import serve_local
from skep.api.http.bodies import build_body_reader
from skep.api.http.principals import get_access_request, get_annotations
from skep.api.http.query import Arguments, parse_query

Query = Annotated[Arguments, Depends(parse_query)]


def body(kind: type[Any], *, optional: bool = False) -> Any:
    """Return the dependency that decodes a JSON body, as `api.http.bodies.body` does."""
    return Depends(build_body_reader(kind, optional=optional))


DIFF_QUERY = {
    "from": (int, "The older revision; by default the one before `to`."),
    "to": (int, "The newer revision; by default the newest."),
}


"""The parameter of each change of users, credentials, grants or the policy."""


def _create_dependency(name: str) -> Callable[[Request], Awaitable[Any]]:
    # A coroutine function, since FastAPI runs synchronous dependencies in a thread pool.
    async def get_env(request: Request) -> Any:
        return getattr(request.app.state, name)

    return get_env


async def _get_cluster_env(request: Request) -> ClusterEnv:
    env: ClusterEnv = request.app.state.cluster_env
    if (annotations := get_annotations(request.scope)) is not None:
        # Beneath a restricted user's store, so that it sees only the changes that are admitted.
        env = replace(env, store=AuditedStore(env.store, annotations))
    checked = get_access_request(request.scope)
    if checked is None:
        return restrict(env, request)
    if _concerns_stacks(checked.operation):
        return restrict(env, request)
    return _guard_against_lockout(env, request, checked)


Cluster = Annotated[ClusterEnv, Depends(_get_cluster_env)]
Events = Annotated[EventsEnv, Depends(_create_dependency("events_env"))]
Manager = Annotated[ManagerEnv, Depends(_create_dependency("manager_env"))]


async def _get_local_api(request: Request) -> Callable[[ApiRequest], Awaitable[ApiResponse]]:
    return partial(serve_local, request.app)


LocalApi = Annotated[Callable[[ApiRequest], Awaitable[ApiResponse]], Depends(_get_local_api)]
