"""Environments that routes pass to the operations. The wiring sets them on the application."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Annotated, Any

from fastapi import Depends, Request

from manager.cluster.env import ClusterEnv
from manager.cluster.manager_env import ManagerEnv
from manager.ports.leadership import ApiRequest, ApiResponse
from manager.routes.local_call import serve_local


def _from_app(name: str) -> Callable[[Request], Awaitable[Any]]:
    # A coroutine function, since FastAPI sends plain ones through a thread.
    async def read(request: Request) -> Any:
        return getattr(request.app.state, name)

    return read


Cluster = Annotated[ClusterEnv, Depends(_from_app("cluster_env"))]
Manager = Annotated[ManagerEnv, Depends(_from_app("manager_env"))]


async def _own_api(request: Request) -> Callable[[ApiRequest], Awaitable[ApiResponse]]:
    return partial(serve_local, request.app)


OwnApi = Annotated[Callable[[ApiRequest], Awaitable[ApiResponse]], Depends(_own_api)]
