"""FastAPI dependencies that give routes their environments, which wiring.py sets on the app."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Annotated, Any

from fastapi import Depends, Request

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


Cluster = Annotated[ClusterEnv, Depends(_create_dependency("cluster_env"))]
Events = Annotated[EventsEnv, Depends(_create_dependency("events_env"))]
Manager = Annotated[ManagerEnv, Depends(_create_dependency("manager_env"))]


async def _get_local_api(request: Request) -> Callable[[ApiRequest], Awaitable[ApiResponse]]:
    return partial(serve_local, request.app)


LocalApi = Annotated[Callable[[ApiRequest], Awaitable[ApiResponse]], Depends(_get_local_api)]
