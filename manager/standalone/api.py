"""The network API of a standalone manager, which has no engine.

`DockerApiApp` adds the endpoints that the Docker CLI needs from every daemon. `HealthOnlyApp`
exposes only the endpoints that need no client certificate.
"""

from __future__ import annotations

import os
import platform
import socket
from collections.abc import Callable
from datetime import UTC, datetime

import msgspec
from fastapi import APIRouter, FastAPI, Request, Response
from starlette.types import ASGIApp, Receive, Scope, Send

from manager.monitoring.routes import HEALTH_PORT_KEY
from manager.raft.leadership import ApiRequest
from manager.routing.local_call import serve_local
from manager.server.app import create_app
from skep.api.access.control import ALLOW_ALL, AccessControl
from skep.api.access.operation import Server
from skep.api.access.route_index import get_prefix
from skep.api.access.table import OPERATIONS, find_operation
from skep.api.errors import SkepError, Unavailable, Unsupported
from skep.api.http.bodies import BufferedResponse, JsonResponse
from skep.api.types.swarm import SwarmInfo
from skep.api.types.system import (
    ComponentVersion,
    PlatformName,
    PluginsInfo,
    RegistryServiceConfig,
    SystemInfo,
    SystemVersion,
)
from skep.api.versions import (
    CURRENT,
    DOCKER_RELEASE,
    MINIMUM,
    SKEP_COMPONENT,
    format_version,
    split_version,
)
from skep.process.version import installed_version, revision

_HTTP_OK = 200
_ENGINE_RESOURCES = frozenset({"container", "image", "volume", "build", "system"})
_LOCAL_PREFIXES = frozenset(
    get_prefix(row.path)
    for row in OPERATIONS
    if Server.STANDALONE in row.server
    or (row.server is Server.DAEMON and row.resource in _ENGINE_RESOURCES)
)
_HEALTH_PATHS = frozenset(row.path for row in OPERATIONS if Server.HEALTH_PORT in row.server)
_TEXT_TYPE = (b"content-type", b"text/plain; charset=utf-8")
_NO_ENGINE_MESSAGE = "this is a manager without an engine: it has no containers, images and volumes"


class HealthOnlyApp:
    """Serves only the health and metrics endpoints; all other paths are 404."""

    def __init__(self, app: ASGIApp) -> None:
        self._app = app
        self._not_found = create_app([], ALLOW_ALL)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one request."""
        is_allowed = scope["type"] == "http" and (
            scope["path"] in _HEALTH_PATHS and scope["method"] in {"GET", "HEAD"}
        )
        scope["state"] = {**scope.get("state", {}), HEALTH_PORT_KEY: True}
        await (self._app if is_allowed else self._not_found)(scope, receive, send)


class DockerApiApp:
    """Serves /_ping, /version and /info, rejects engine endpoints, and passes on the rest."""

    def __init__(
        self, manager: ASGIApp, is_locked: Callable[[], bool], access: AccessControl
    ) -> None:
        self._manager_app = manager
        self._is_locked = is_locked
        self._local_api = create_app([self._create_router()], access)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve one request."""
        is_local = scope["type"] == "http" and _is_local(scope["method"], scope["path"])
        await (self._local_api if is_local else self._manager_app)(scope, receive, send)

    def _create_router(self) -> APIRouter:
        router = APIRouter()

        @router.api_route("/_ping", methods=["GET", "HEAD"])
        async def ping(request: Request) -> Response:
            body = b"" if request.method == "HEAD" else b"OK"
            state = b"locked" if self._is_locked() else b"active/manager"
            return BufferedResponse(_HTTP_OK, [_TEXT_TYPE, (b"swarm", state)], body)

        @router.get("/version")
        async def version() -> JsonResponse:
            return JsonResponse(_build_version())

        @router.get("/info")
        async def info() -> JsonResponse:
            return JsonResponse(_build_info(await self._get_swarm_info()))

        @router.api_route("/{rest:path}", methods=["GET", "HEAD", "POST", "PUT", "DELETE"])
        async def refuse() -> JsonResponse:
            raise Unsupported(_NO_ENGINE_MESSAGE)

        return router

    async def _get_swarm_info(self) -> SwarmInfo:
        """Return the manager's part of `docker info`."""
        if self._is_locked():
            return SwarmInfo(LocalNodeState="locked")
        response = await serve_local(self._manager_app, ApiRequest("GET", "/info", b"", (), b""))
        if response.status != _HTTP_OK:
            return SwarmInfo(LocalNodeState="pending", Error=response.body.decode(errors="replace"))
        return msgspec.json.decode(response.body, type=SwarmInfo)


def create_bootstrap_app(access: AccessControl) -> FastAPI:
    """Return the application of a manager that has no state to serve yet: live, not ready."""
    router = APIRouter()

    @router.get("/health/live")
    async def live() -> JsonResponse:
        return JsonResponse({"status": "live"})

    @router.get("/health/ready")
    async def ready() -> JsonResponse:
        raise NotServing

    return create_app([router], access)


class NotServing(Unavailable):
    """The manager is bootstrapping, joining, or waiting for a token."""

    def __init__(self) -> None:
        super().__init__("this manager has not joined a cluster yet: see its log for the reason")


def _is_local(method: str, versioned_path: str) -> bool:
    """Return whether a request targets a daemon endpoint that cannot be tunnelled to a node."""
    try:
        path = split_version(versioned_path)[1]
    except SkepError:
        return False
    if path.lstrip("/").partition("/")[0] not in _LOCAL_PREFIXES:
        return False
    match = find_operation(method, path)
    return match is None or not match[0].is_tunnelled


def _build_version() -> SystemVersion:
    return SystemVersion(
        Platform=PlatformName("Skep"),
        Components=[
            ComponentVersion(name, installed_version()) for name in ("Manager", SKEP_COMPONENT)
        ],
        Version=DOCKER_RELEASE,
        ApiVersion=format_version(CURRENT),
        MinAPIVersion=format_version(MINIMUM),
        GitCommit=revision(),
        Arch=platform.machine(),
        KernelVersion=platform.release(),
    )


def _build_info(swarm: SwarmInfo) -> SystemInfo:
    return SystemInfo(
        ID=swarm.NodeID,
        Containers=0,
        ContainersRunning=0,
        ContainersPaused=0,
        ContainersStopped=0,
        Images=0,
        Driver="",
        DriverStatus=[],
        Plugins=PluginsInfo(Volume=[], Network=[], Authorization=None, Log=[]),
        MemoryLimit=False,
        SwapLimit=False,
        CpuCfsPeriod=False,
        CpuCfsQuota=False,
        CPUShares=False,
        CPUSet=False,
        PidsLimit=False,
        OomKillDisable=False,
        IPv4Forwarding=False,
        Debug=False,
        NFd=0,
        NGoroutines=0,
        SystemTime=datetime.now(UTC).isoformat().replace("+00:00", "Z"),
        LoggingDriver="",
        CgroupDriver="none",
        CgroupVersion="",
        NEventsListener=0,
        KernelVersion=platform.release(),
        OperatingSystem="",
        OSVersion="",
        Architecture=platform.machine(),
        RegistryConfig=RegistryServiceConfig(InsecureRegistryCIDRs=[], IndexConfigs={}),
        NCPU=os.cpu_count() or 0,
        MemTotal=0,
        DockerRootDir="",
        Name=socket.gethostname(),
        ServerVersion=DOCKER_RELEASE,
        Runtimes={},
        DefaultRuntime="",
        Swarm=swarm,
        LiveRestoreEnabled=False,
        SecurityOptions=[],
        Warnings=[_NO_ENGINE_MESSAGE],
    )
