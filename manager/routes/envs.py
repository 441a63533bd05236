"""FastAPI dependencies that give routes their environments, which wiring.py sets on the app."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Annotated, Any

from fastapi import Depends, Request

from api.access.operation import Operation, Reach
from api.http.principals import get_access_request
from manager.cluster.env import ClusterEnv
from manager.cluster.manager_env import ManagerEnv
from manager.events.env import EventsEnv
from manager.ports.leadership import ApiRequest, ApiResponse
from manager.routes.local_call import serve_local


def _create_dependency(name: str) -> Callable[[Request], Awaitable[Any]]:
    # A coroutine function, since FastAPI runs synchronous dependencies in a thread pool.
    async def get_env(request: Request) -> Any:
        return getattr(request.app.state, name)

    return get_env


async def _get_cluster_env(request: Request) -> ClusterEnv:
    env: ClusterEnv = request.app.state.cluster_env
    checked = get_access_request(request.scope)
    return restrict(env, request) if checked and _concerns_stacks(checked.operation) else env


def restrict(env: ClusterEnv, request: Request) -> ClusterEnv:
    """Return the environment that limits a request to its user's rights."""
    checked = get_access_request(request.scope)
    if checked is None or checked.rights is None:
        return env
    from manager.access.store import restrict_env  # noqa: PLC0415 - off in most clusters

    return restrict_env(env, checked.rights, checked.operation)


def _concerns_stacks(operation: Operation) -> bool:
    """Return False for logins, grants and the like, whose routes apply rules of their own."""
    is_open = operation.reach in (Reach.PUBLIC, Reach.SELF)
    return not is_open and operation.resource not in ("access", "audit")


Cluster = Annotated[ClusterEnv, Depends(_get_cluster_env)]
Events = Annotated[EventsEnv, Depends(_create_dependency("events_env"))]
Manager = Annotated[ManagerEnv, Depends(_create_dependency("manager_env"))]


async def _get_local_api(request: Request) -> Callable[[ApiRequest], Awaitable[ApiResponse]]:
    return partial(serve_local, request.app)


LocalApi = Annotated[Callable[[ApiRequest], Awaitable[ApiResponse]], Depends(_get_local_api)]
