"""The manager's servers: gRPC for peers and agents, HTTP on its socket."""

from __future__ import annotations

import asyncio
import os
import signal
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from pathlib import Path

import grpc.aio
from starlette.types import ASGIApp, Receive, Scope, Send

from api.http.app import build_default_headers
from api.http.listeners import (
    CannotListen,
    Listener,
    ListenerAccess,
    UnixAddress,
    listen,
    parse_address,
)
from api.http.server import ApiServer
from api.http.server_tls import GetAuthority
from manager.access.rpc import AccessService
from manager.identity.rpc import IdentityService
from manager.rpc.ca import CAService
from manager.rpc.control import ManagerControlService
from manager.rpc.dispatcher import DispatcherService
from manager.rpc.logs import LogsService
from manager.rpc.membership import MembershipService
from manager.rpc.overlay import OverlayRpcService
from manager.rpc.raft import RaftService
from manager.server.tls_identity import TlsState
from manager.tunnel.rpc import TunnelService
from pki.channels import SERVER_OPTIONS
from process.version import installed_version
from protos.skep.v1.access_pb2_grpc import add_AccessServicer_to_server
from protos.skep.v1.ca_pb2_grpc import add_CAServicer_to_server
from protos.skep.v1.control_pb2_grpc import add_ControlServicer_to_server
from protos.skep.v1.dispatcher_pb2_grpc import add_DispatcherServicer_to_server
from protos.skep.v1.identity_pb2_grpc import add_IdentityServicer_to_server
from protos.skep.v1.logs_pb2_grpc import add_LogsServicer_to_server
from protos.skep.v1.membership_pb2_grpc import add_MembershipServicer_to_server
from protos.skep.v1.overlay_pb2_grpc import add_OverlayServicer_to_server
from protos.skep.v1.raft_pb2_grpc import add_RaftServicer_to_server
from protos.skep.v1.tunnel_pb2_grpc import add_TunnelServicer_to_server

_SOCKET_MODE = 0o600
_HTTP_GRACE_S = 1.0
_RPC_GRACE_S = 0.5


class SwitchableApp:
    """An ASGI application that can be replaced while it serves."""

    def __init__(self, app: ASGIApp) -> None:
        self.app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Serve a request with the current application."""
        await self.app(scope, receive, send)


@asynccontextmanager
async def serve_http(
    app: ASGIApp,
    listeners: Sequence[Listener],
    *,
    is_behind_daemon: bool = False,
    get_authority: GetAuthority = lambda: None,
) -> AsyncIterator[None]:
    """Serve the application while the block runs. SIGHUP reloads the files of TLS ports."""
    headers = build_default_headers(installed_version())
    server = ApiServer(app, listeners, headers, is_behind_daemon=is_behind_daemon)
    await server.start(get_authority)
    loop = asyncio.get_running_loop()
    if server.tls is not None:
        loop.add_signal_handler(signal.SIGHUP, server.tls.request_reload)
    try:
        yield
    finally:
        if server.tls is not None:
            loop.remove_signal_handler(signal.SIGHUP)
        await server.stop(_HTTP_GRACE_S)


def listen_on_socket(path: Path) -> list[Listener]:
    """Listen on the unix socket that the local daemon connects to. Errors: CannotListen."""
    listeners = listen([UnixAddress(path)], ListenerAccess(group=str(os.getegid())))
    path.chmod(_SOCKET_MODE)
    return listeners


def listen_on_health_port(address: str) -> list[Listener]:
    """Listen on the plain HTTP port for health checks and metrics. Errors: CannotListen."""
    return listen([parse_address(f"tcp://{address}")], ListenerAccess(allow_plain_tcp=True))


class GrpcServices:
    """The manager's gRPC services."""

    def __init__(
        self,
        raft: RaftService,
        membership: MembershipService,
        control: ManagerControlService,
        dispatcher: DispatcherService,
        ca: CAService,
        access: AccessService,
        identity: IdentityService,
        logs: LogsService,
        tunnels: TunnelService,
        overlays: OverlayRpcService,
    ) -> None:
        self._raft = raft
        self._membership = membership
        self._control = control
        self._dispatcher = dispatcher
        self._ca = ca
        self._access = access
        self._identity = identity
        self._logs = logs
        self._tunnels = tunnels
        self._overlays = overlays

    def add_to(self, server: grpc.aio.Server) -> None:
        """Add the services to a server."""
        add_RaftServicer_to_server(self._raft, server)
        add_MembershipServicer_to_server(self._membership, server)
        add_ControlServicer_to_server(self._control, server)
        add_DispatcherServicer_to_server(self._dispatcher, server)
        add_CAServicer_to_server(self._ca, server)
        add_AccessServicer_to_server(self._access, server)
        add_IdentityServicer_to_server(self._identity, server)
        add_LogsServicer_to_server(self._logs, server)
        add_TunnelServicer_to_server(self._tunnels, server)
        add_OverlayServicer_to_server(self._overlays, server)


@asynccontextmanager
async def serve_grpc(
    services: GrpcServices, address: str, tls_state: TlsState
) -> AsyncIterator[None]:
    """Serve peers and agents on host:port while the block runs. Errors: CannotListen."""
    server = grpc.aio.server(interceptors=[tls_state.interceptor], options=SERVER_OPTIONS)
    services.add_to(server)
    try:
        port = server.add_secure_port(address, tls_state.tls.credentials())
    except RuntimeError:
        port = 0
    if not port:
        raise CannotListen(f"cannot listen on {address}: it is in use, or not of this machine")
    await server.start()
    try:
        yield
    finally:
        await server.stop(_RPC_GRACE_S)
