"""Managers that serve a cluster's CA over real gRPC, and nodes that join them.

The store is in memory, because consensus is not under test here.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from datetime import UTC, datetime
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import rsa
from msgspec.structs import replace

from agent.swarm.adapters.ca_client import GrpcCaClient
from agent.swarm.adapters.certificate_files import DiskCertificates
from agent.swarm.certificates import NodeCertificates
from manager.ca.core.signer import trusted_roots
from manager.ca.issue import sign
from manager.ca.issuer import RootKeyPair
from manager.ca.leader_client import GrpcLeaderCA
from manager.ca.local_issuer import LocalIssuer
from manager.ca.rotate_ca import RootRotationLoop
from manager.ca.rpc import CAService
from manager.server.rpc_auth import AuthInterceptor
from manager.server.tls_identity import ServerTLS, StoreNodeLookup
from manager.state.core.tables import CLUSTERS, NODES
from manager.state.core.transaction import Transaction
from manager.state.core.watch import WatchFilter
from manager.state.objects.cluster import Cluster
from manager.state.objects.node import IssuanceState, Node
from manager.swarm.update import RotationFlags, update_swarm
from skep.api.types.swarm import CAConfig
from skep.pki.certificates import (
    CertificateRole,
    Identity,
    create_builder,
    load_certificate,
    new_csr,
    to_pem,
)
from skep.pki.channels import Credentials
from skep.pki.join import derive_join_ca
from skep.pki.keys import key_to_pem, new_key
from skep.pki.tokens import parse_join_token
from skep.pki.trust import TrustStore
from skep.transport.server import RpcServer
from tests.fakes.leadership import FakeLeadership
from tests.fakes.small_cluster import SmallCluster, small_cluster
from tests.rpc.servers import (
    serve_on_loopback,
)
from tests.support.authority import DAY, name

ISSUER = LocalIssuer()


class CaCluster:
    """The managers' shared state, and their servers."""

    def __init__(self, cluster: SmallCluster, directory: Path) -> None:
        self.cluster = cluster
        self.env = cluster.env
        self.directory = directory
        self.leader = ""
        self.servers: list[CaServer] = []

    @property
    def record(self) -> Cluster:
        """The current cluster object."""
        return next(iter(self.env.store.view().clusters))

    @property
    def members(self) -> list[Node]:
        """The nodes in the store."""
        return list(self.env.store.view().nodes)

    def is_removed(self, node_id: str) -> bool:
        """Return whether a node was removed."""
        return node_id in self.record.removed_nodes

    def is_demoted(self, node_id: str, valid_from) -> bool:
        """Return whether a node has become a worker."""
        return StoreNodeLookup(self.env.store).is_demoted(node_id, valid_from)

    def trust(self) -> TrustStore:
        """Return the roots and join CAs that managers currently trust."""
        root = self.record.root
        tokens = (root.worker_token, root.manager_token)
        return TrustStore(
            tuple(load_certificate(pem.encode()) for pem in trusted_roots(root)),
            tuple(derive_join_ca(parse_join_token(token)) for token in tokens),
        )

    async def credentials(self, identity: Identity) -> Credentials:
        """Return credentials issued by the current signing root."""
        key = new_key()
        chain = await sign(
            self.env.issuer,
            self.env.external_issuer,
            self.record.root,
            self.record.spec.CAConfig,
            new_csr(key),
            identity,
        )
        return Credentials(self.trust().roots_pem(), chain, key_to_pem(key))

    async def rotate(self, config: CAConfig | None = None) -> None:
        """Rotate the root, like `docker swarm ca --rotate`."""
        current = self.record
        forced = replace(current.spec.CAConfig, ForceRotate=current.spec.CAConfig.ForceRotate + 1)
        spec = replace(current.spec, CAConfig=config or forced)
        await update_swarm(self.env, current.meta.version_index, spec, RotationFlags())

    async def rotate_tokens(self) -> None:
        """Rotate both tokens, like `docker swarm join-token --rotate`."""
        current = self.record
        both = RotationFlags(worker_token=True, manager_token=True)
        await update_swarm(self.env, current.meta.version_index, current.spec, both)


class CaServer:
    """One manager's gRPC server."""

    def __init__(self, managers: CaCluster, number: int, *, is_leader: bool) -> None:
        self._managers = managers
        self.identity = Identity(f"m{number}", CertificateRole.MANAGER, managers.record.id)
        self.leadership = FakeLeadership(is_leader=is_leader)
        self.address = ""
        self.trusted: tuple[x509.Certificate, ...] = ()

    async def serve(self, stack: AsyncExitStack) -> None:
        """Serve until the stack unwinds."""
        trust = self._managers.trust()
        self._credentials = await self._managers.credentials(self.identity)
        self._tls = ServerTLS(self._credentials, trust)
        self._interceptor = AuthInterceptor(self.identity.cluster_id, self._managers, trust)
        server = RpcServer(self._tls.get_context, self._interceptor.intercept)
        leader = GrpcLeaderCA(lambda: self._credentials)
        env = self._managers.env
        server.add_service("skep.v1.CA", CAService(env, self.leadership, leader, env.store.clock))
        self.address = await stack.enter_async_context(serve_on_loopback(server))

    async def sync(self) -> None:
        """Renew the certificate and update the trusted roots, as the manager's agent would."""
        self._credentials = await self._managers.credentials(self.identity)
        trust = self._managers.trust()
        self._interceptor.set_trust(trust)
        self._tls.update(self._credentials, trust)
        self.trusted = trust.roots


@asynccontextmanager
async def ca_cluster(directory: Path, number: int = 1) -> AsyncIterator[CaCluster]:
    """Yield `number` managers; the first is the leader, and runs the rotation loop."""
    async with AsyncExitStack() as stack:
        cluster = await stack.enter_async_context(small_cluster(managers=0))
        harness = CaCluster(cluster, directory)
        for index in range(1, number + 1):
            server = CaServer(harness, index, is_leader=index == 1)
            await server.serve(stack)
            harness.servers.append(server)
        harness.leader = harness.servers[0].address
        for server in harness.servers[1:]:
            server.leadership.set_leader(is_leader=False, leader_address=harness.leader)
        loops = [
            asyncio.create_task(RootRotationLoop(harness.env.store, harness.env.issuer).run()),
            asyncio.create_task(_sync_servers(harness)),
        ]
        try:
            yield harness
        finally:
            for loop in loops:
                loop.cancel()
            await asyncio.wait(loops)


async def _sync_servers(harness: CaCluster) -> None:
    with harness.env.store.watch(WatchFilter(CLUSTERS)) as events:
        async for _ in events:
            for server in harness.servers:
                await server.sync()


class JoiningNode:
    """A node's directory and certificate handling, without the rest of the daemon."""

    def __init__(self, harness: CaCluster, name: str) -> None:
        self._managers = harness
        self.directory = harness.directory / name
        self.certificates = self._new_certificates()
        self._tasks: list[asyncio.Task[None]] = []

    def _new_certificates(self) -> NodeCertificates:
        async def no_unlock_key() -> str:
            raise AssertionError

        store = DiskCertificates(self.directory)
        return NodeCertificates(store, GrpcCaClient(), no_unlock_key, _RealClock(), lambda: 0.5)

    async def join(self, token: str, address: str = "") -> None:
        """Join with a token."""
        await self.certificates.join([address or self._managers.leader], token, "active")

    async def report_tls_info(self) -> None:
        """Store the node's TLS info, as the start of a session does."""
        tls_info = self.certificates.tls_info()

        def change(tx: Transaction) -> None:
            node = tx.nodes.require(self.certificates.node_id)
            tx.nodes.update(replace(node, description=replace(node.description, TLSInfo=tls_info)))

        await self._managers.env.store.update(change)

    async def run_session(self) -> None:
        """Simulate a session's exchange of roots and TLS info until cancelled."""
        with self._managers.env.store.watch(WatchFilter(CLUSTERS), WatchFilter(NODES)) as events:
            while True:
                await self._apply_cluster_state()
                certificate_changed = asyncio.ensure_future(self.certificates.changed())
                store_changed = asyncio.ensure_future(anext(events))
                await asyncio.wait(
                    {certificate_changed, store_changed}, return_when=asyncio.FIRST_COMPLETED
                )
                certificate_changed.cancel()
                store_changed.cancel()

    async def _apply_cluster_state(self) -> None:
        node = self._managers.env.store.view().nodes.get(self.certificates.node_id)
        if node is None:
            return
        await self.certificates.update_roots(self._managers.trust().roots_pem())
        assert await self.certificates.save_roots()
        if node.certificate.state is IssuanceState.RENEW:
            self.certificates.request_renewal()
        if node.description.TLSInfo != self.certificates.tls_info():
            await self.report_tls_info()

    def start(self, address: str = "") -> None:
        """Start certificate renewal and the session."""
        addresses = [address or self._managers.leader]
        self._tasks = [
            asyncio.create_task(self.certificates.run_renewal(lambda: addresses)),
            asyncio.create_task(self.run_session()),
        ]

    async def stop(self) -> None:
        """Stop certificate renewal and the session."""
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        self._tasks = []

    async def restart(self) -> None:
        """Reload the certificates from disk and start, as a new process would."""
        await self.stop()
        self.certificates = self._new_certificates()
        await self.certificates.load()
        self.start()

    async def until(self, condition: Callable[[], bool]) -> None:
        """Wait for a change of the certificate after which the condition holds."""
        async with asyncio.timeout(20):
            while not condition():
                await self.certificates.changed()


@asynccontextmanager
async def joining_nodes(harness: CaCluster, *names: str) -> AsyncIterator[list[JoiningNode]]:
    """Yield nodes that have not joined yet."""
    nodes = [JoiningNode(harness, name) for name in names]
    try:
        yield nodes
    finally:
        for node in nodes:
            with suppress(asyncio.CancelledError):
                await node.stop()


class _RealClock:
    """Wall-clock time and real sleeps."""

    def now_ns(self) -> int:
        """Return nanoseconds since the epoch."""
        return time.time_ns()

    async def sleep(self, seconds: float) -> None:
        """Sleep for `seconds`."""
        await asyncio.sleep(seconds)


def new_short_rsa_root() -> RootKeyPair:
    key = rsa.generate_private_key(65_537, 1024)  # `swarm ca --rotate` accepts it
    now = datetime.now(UTC)
    certificate = (
        create_builder(name(CN="own"), key.public_key(), now - DAY, now + 400 * DAY)
        .issuer_name(name(CN="own"))
        .add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
        .sign(key, hashes.SHA256())
    )
    pem = key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    return ISSUER.validate_root(to_pem(certificate).decode(), pem.decode())
