"""gRPC servers on loopback: a manager's, and grpcio's, which managers up to 0.2.0 run."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager

import grpc
import grpc.aio

from agent.link.grpc_connection import GrpcConnector
from agent.link.link import Link
from manager.server.rpc_auth import AuthInterceptor, NodeLookup
from manager.server.tls_identity import ServerTLS
from skep.pki.certificates import CertificateRole, Identity, load_chain
from skep.pki.channels import Credentials
from skep.pki.trust import TrustStore
from skep.process.clock import SystemClock
from skep.transport.server import RpcServer
from tests.support.authority import Authority


def new_manager_credentials() -> Credentials:
    """Return the credentials of a manager in a new cluster; they suit a server and its client."""
    authority = Authority()
    issued = authority.issue(Identity("m1", CertificateRole.MANAGER, "c1"))
    return issued.credentials(authority.certificate)


def build_open_server(credentials: Credentials) -> RpcServer:
    """Return a server without methods, which authorizes every client of the cluster."""
    tls = ServerTLS(credentials, TrustStore(tuple(load_chain(credentials.roots))))
    return RpcServer(tls.get_context, lambda _: None)


def build_server(
    cluster_id: str, credentials: Credentials, nodes: NodeLookup, services: Mapping[str, object]
) -> RpcServer:
    """Return a server of these services, with a manager's authorization."""
    server = build_open_server(credentials)
    trust = TrustStore(tuple(load_chain(credentials.roots)))
    server.authorize = AuthInterceptor(cluster_id, nodes, trust).intercept
    for service, servicer in services.items():
        server.add_service(service, servicer)
    return server


@asynccontextmanager
async def serve_on_loopback(server: RpcServer, grace_s: float = 0) -> AsyncIterator[str]:
    """Serve on a free port; yield the address."""
    async with server.serve("127.0.0.1:0", grace_s) as port:
        yield f"127.0.0.1:{port}"


@asynccontextmanager
async def serve_grpcio(
    credentials: Credentials, add_services: Callable[[grpc.aio.Server], object], port: int = 0
) -> AsyncIterator[int]:
    """Run a grpcio server with mutual TLS; yield its port."""
    server = grpc.aio.server()
    add_services(server)
    tls = grpc.ssl_server_credentials(
        [(credentials.key, credentials.chain)], credentials.roots, require_client_auth=True
    )
    bound_port = server.add_secure_port(f"127.0.0.1:{port}", tls)
    await server.start()
    try:
        yield bound_port
    finally:
        await server.stop(None)


def open_link(address: str, credentials: Credentials, connector=None) -> Link:
    """Return an agent's link to a manager, without a session."""
    connection = (connector or GrpcConnector()).connect(address, credentials)
    return Link(connection, SystemClock(), lambda: 0.0)
