"""FastAPI dependencies that provide a route with its environment, query parameters and body.

All are coroutine functions, since FastAPI runs synchronous dependencies in a thread pool.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Annotated, Any

from fastapi import Depends, Request

from manager.raft.leadership import ApiRequest, ApiResponse
from manager.routing.env import ClusterEnv, ManagerEnv
from manager.routing.local_call import serve_local
from skep.api.http.bodies import build_body_reader
from skep.api.http.query import Arguments, parse_query

CallApi = Callable[[ApiRequest], Awaitable[ApiResponse]]

DIFF_QUERY = {
    "from": (int, "The older revision; by default the one before `to`."),
    "to": (int, "The newer revision; by default the newest."),
}


async def get_cluster_env(request: Request) -> ClusterEnv:
    """Return the environment, restricted to the caller's permissions.

    Its class inherits from the `ClusterEnv` subclasses of all features; see manager/app.py.
    """
    state = request.app.state
    env: ClusterEnv = state.build_request_env(state.cluster_env, request)
    return env


async def get_manager_env(request: Request) -> ManagerEnv:
    """Return the local manager's components."""
    env: ManagerEnv = request.app.state.manager_env
    return env


async def get_local_api(request: Request) -> CallApi:
    """Return a function that sends an internal request to this application."""
    return partial(serve_local, request.app)


def body(kind: type[Any], *, optional: bool = False) -> Any:
    """Return the dependency that decodes a JSON body, as `skep.api.http.bodies.body` does."""
    return Depends(build_body_reader(kind, optional=optional))


Cluster = Annotated[ClusterEnv, Depends(get_cluster_env)]
Manager = Annotated[ManagerEnv, Depends(get_manager_env)]
LocalApi = Annotated[CallApi, Depends(get_local_api)]
Query = Annotated[Arguments, Depends(parse_query)]
