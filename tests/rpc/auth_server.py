"""A loopback gRPC server behind `AuthInterceptor`, whose methods return the caller's identity."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import dataclass
from datetime import UTC, datetime

import grpc
import grpc.aio

from manager.caller import caller
from manager.server.rpc_auth import AuthInterceptor
from manager.server.tls_identity import ServerTLS
from protos.errors import translate_rpc_errors
from skep.api.cluster_errors import NoSuchNode
from skep.pki.certificates import CertificateRole, Identity, to_der
from skep.pki.channels import Credentials, open_channel
from skep.pki.join import derive_join_ca
from skep.pki.tokens import JoinToken, new_join_token
from skep.pki.trust import TrustStore
from skep.transport.methods import RpcMethod
from skep.transport.server import RpcServer
from tests.fakes.members import FakeNodeLookup
from tests.rpc.servers import (
    serve_on_loopback,
)
from tests.support.authority import Authority

CLUSTER = "cluster1"
MANAGER = Identity("manager1", CertificateRole.MANAGER, CLUSTER)
WORKER = Identity("worker1", CertificateRole.WORKER, CLUSTER)
METHODS = {
    "/t/All": frozenset(CertificateRole),
    "/t/Nodes": frozenset({CertificateRole.MANAGER, CertificateRole.WORKER}),
    "/t/Managers": frozenset({CertificateRole.MANAGER}),
    "/t/Stream": frozenset({CertificateRole.MANAGER}),
    "/t/Raise": frozenset({CertificateRole.MANAGER}),
}


def _add_methods(server: RpcServer) -> None:
    """Serve the methods of `METHODS`, and one that it does not list."""

    async def get_role(_request: bytes, _context: object) -> bytes:
        return str(caller().role).encode()

    async def stream_node_id(_request: bytes, _context: object) -> AsyncIterator[bytes]:
        for _ in range(3):
            yield caller().node_id.encode()

    async def fail(_request: bytes, _context: object) -> bytes:
        raise NoSuchNode("n1")

    for path in ("/t/All", "/t/Nodes", "/t/Managers", "/t/Unlisted"):
        server.add_method(RpcMethod(path), get_role)
    server.add_method(RpcMethod("/t/Stream", has_response_stream=True), stream_node_id)
    server.add_method(RpcMethod("/t/Raise"), fail)


@dataclass
class AuthServer:
    """The server's address, and the state that tests change."""

    root: Authority
    token: JoinToken
    credentials: Credentials
    trust: TrustStore
    members: FakeNodeLookup
    interceptor: AuthInterceptor
    tls: ServerTLS
    address: str = ""
    now: datetime | None = None

    def set_trust(self, trust: TrustStore, credentials: Credentials | None = None) -> None:
        """Replace the server's trusted roots, and optionally its credentials."""
        self.credentials = credentials or self.credentials
        self.trust = trust
        self.interceptor.set_trust(trust)
        self.tls.update(self.credentials, trust)

    async def call(self, credentials: Credentials, method: str = "/t/All") -> str:
        """Call a method over a new connection; return the caller's role."""
        async with open_channel(self.address, credentials) as channel:
            return await call_method(channel, method)


def _identity(message: bytes) -> bytes:
    return message


async def call_method(channel: grpc.aio.Channel, method: str = "/t/All") -> str:
    """Call over an open channel."""
    with translate_rpc_errors():
        response: bytes = await channel.unary_unary(method, _identity, _identity)(b"", timeout=5)
    return response.decode()


async def call_stream(channel: grpc.aio.Channel) -> list[str]:
    """Call the method that streams the caller's node ID three times."""
    with translate_rpc_errors():
        call = channel.unary_stream("/t/Stream", _identity, _identity)(b"", timeout=5)
        return [message.decode() async for message in call]


@asynccontextmanager
async def auth_server(root: Authority | None = None) -> AsyncIterator[AuthServer]:
    """Yield a running server."""
    root = root or Authority()
    token = new_join_token(to_der(root.certificate))
    credentials = root.issue(MANAGER).credentials(root.certificate)
    trust = TrustStore((root.certificate,), (derive_join_ca(token),))
    members = FakeNodeLookup()
    interceptor = AuthInterceptor(
        CLUSTER, members, trust, METHODS, lambda: server.now or datetime.now(UTC)
    )
    tls = ServerTLS(credentials, trust)
    server = AuthServer(root, token, credentials, trust, members, interceptor, tls)
    rpc_server = RpcServer(tls.get_context, interceptor.intercept)
    _add_methods(rpc_server)
    async with serve_on_loopback(rpc_server) as server.address:
        yield server
