"""Skep's own gRPC client and server on the simulated network.

Nothing is encrypted, but each side of a handshake checks the other's certificate, and the client
its dates.
"""

from __future__ import annotations

import asyncio
import errno
import os
import ssl
from collections.abc import AsyncIterator, Callable, Iterable
from contextlib import asynccontextmanager
from dataclasses import dataclass
from functools import lru_cache

from agent.link.grpc_connection import GrpcConnector
from agent.swarm.ports.certificates import CertificateResponse
from manager.server.listeners import RPC_GRACE_S
from manager.server.tls_identity import TlsState
from protos.calls import METHODS
from protos.skep.v1.ca_pb2 import IssueNodeCertificateRequest
from skep.api.errors import Unavailable, Unsupported
from skep.pki.certificates import MANAGER_NAME, load_chain, to_der
from skep.pki.channels import SESSION_PING_INTERVAL_S, Credentials
from skep.pki.errors import BadCertificate
from skep.pki.join import derive_join_credentials
from skep.pki.trust import TrustStore
from skep.process.clock import read_datetime
from skep.transport.channel import Channel, Stub
from skep.transport.server import RpcServer
from tests.sim.cluster.network import Network, Socket
from tests.sim.cluster.scheduler import Process

_PORT = 2377
_GRPCIO_USER_TIMEOUT_S = 2.0
_CA_TIMEOUT_S = 15.0

_load_chain = lru_cache(maxsize=64)(load_chain)


@dataclass(frozen=True)
class _Listener:
    process: Process
    server: RpcServer
    tls: TlsState


class HostNetwork:
    """The network as the processes of one host see it."""

    def __init__(self, network: Network, host: str) -> None:
        self.network = network
        self.host = host

    def prepare_channels(self, credentials: Credentials, _protocols) -> Callable[[str], Channel]:
        """Implement `PrepareChannels`."""
        return lambda address: _Channel(self, address, credentials)

    def open_session_channel(self, address: str, credentials: Credentials) -> Channel:
        """Return a channel with the time-outs of grpcio, which real agents use."""
        channel = _Channel(self, address, credentials, SESSION_PING_INTERVAL_S)
        channel.user_timeout_s = _GRPCIO_USER_TIMEOUT_S
        return channel

    async def is_host_up(self, address: str) -> bool:
        return await self.network.is_host_up(self.host, address)

    @asynccontextmanager
    async def serve_grpc(
        self, missing_releases: Iterable[str], add_methods, _address, tls: TlsState, _load
    ) -> AsyncIterator[None]:
        """Implement `ServeGrpc`, without the methods that some releases have added."""
        process, key = asyncio.get_running_loop(), (self.host, _PORT)
        server = RpcServer(tls.tls.get_context, tls.interceptor.intercept)
        add_methods(server)
        for path, method in METHODS.items():
            if method.since in missing_releases:
                del server.handlers[path]
        listeners = self.network.listeners
        listener = listeners[key] = _Listener(process, server, tls)

        def close() -> None:
            if listeners.get(key) is listener:
                del listeners[key]

        process.on_exit.append(close)
        try:
            yield
        finally:
            close()
            await server.stop(RPC_GRACE_S)


class _Channel(Channel):
    user_timeout_s = 900.0

    def __init__(self, host: HostNetwork, address: str, credentials: Credentials, *options) -> None:
        super().__init__(address, None, MANAGER_NAME, *options)
        self._host = host
        self._credentials = credentials

    async def open_socket(self) -> Socket:
        network, source, process = self._host.network, self._host.host, asyncio.get_running_loop()
        host, listener = await network.find_listener(source, self.address)
        # A frozen server's kernel accepts the connection, but the handshake waits for the server.
        is_awake = asyncio.Event()
        listener.process.call_soon(is_awake.set)
        listener.process.on_exit.append(is_awake.set)
        await is_awake.wait()
        await network.wait_round_trip(source, host)
        if network.listeners.get((host, _PORT)) is not listener:
            raise OSError(errno.ECONNRESET, os.strerror(errno.ECONNRESET))
        listener.process.on_exit.remove(is_awake.set)
        roots = TrustStore(tuple(_load_chain(self._credentials.roots)))
        _verify(listener.tls.credentials, roots, process)
        _verify(self._credentials, listener.tls.trust, listener.process, ignores_dates=True)
        client, server = Socket(network, process, source), Socket(network, listener.process, host)
        client.peer, server.peer, client.user_timeout_s = server, client, self.user_timeout_s
        server.peer_chain = [*map(to_der, _load_chain(self._credentials.chain))]
        listener.process.call_soon(listener.server.accept, server)
        return client


def _verify(
    peer: Credentials, trust: TrustStore, verifier: Process, ignores_dates: bool = False
) -> None:
    leaf = _load_chain(peer.chain)[0]
    is_current = leaf.not_valid_before_utc <= read_datetime(verifier) <= leaf.not_valid_after_utc
    if not (is_current or ignores_dates) or not _is_trusted(peer.chain, trust):
        raise ssl.SSLError


@lru_cache(maxsize=256)
def _is_trusted(pem: bytes, trust: TrustStore) -> bool:
    try:
        trust.identify(_load_chain(pem)[0], _load_chain(pem))
    except BadCertificate:
        return False
    return True


class SimulatedConnector(GrpcConnector):
    """The agent's connector, on a host's network."""

    def __init__(self, host: HostNetwork) -> None:
        open_channel = host.open_session_channel
        super().__init__(open_channel, open_channel, lambda *_: asyncio.sleep(0))
        self._host = host

    async def prepare_remote(self) -> None:
        pass

    async def check_port(self, address: str) -> None:
        try:
            await self._host.network.find_listener(self._host.host, address)
        except OSError as error:
            raise Unavailable(error.strerror) from error


class SimulatedCaClient:
    """Implements `CaClient`."""

    def __init__(self, host: HostNetwork) -> None:
        self._host = host

    async def issue_with_token(self, address, token, csr, availability) -> CertificateResponse:
        _, listener = await self._host.network.find_listener(self._host.host, address)
        credentials = derive_join_credentials(token, listener.tls.credentials.roots)
        fields = {"token": token.text(), "availability": availability}
        return await self.renew(address, credentials, csr, **fields)

    async def renew(self, address, credentials, csr, token="", **fields) -> CertificateResponse:
        request = IssueNodeCertificateRequest(signing_request=csr, token=token, **fields)
        request.time_ms = asyncio.get_running_loop().now_ns() // 1_000_000
        async with self._host.open_session_channel(address, credentials) as channel:
            issue = Stub(channel, "skep.v1.CA").IssueNodeCertificate
            response = await issue(request, timeout=_CA_TIMEOUT_S)
        return CertificateResponse(response.chain, response.roots)


class NoRelays:
    """Implements `Relays` for followers that do not relay, as those of 0.3.0."""

    def open(self, *_arguments):
        raise Unsupported("the simulated managers do not relay")

    async def close(self) -> None:
        pass
