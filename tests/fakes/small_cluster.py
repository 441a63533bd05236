"""An in-memory cluster: the real store over a fake log, and fake Raft members."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from typing import TypeVar

from msgspec.structs import replace

from manager.app import AppEnv
from manager.ca.external_issuer import CfsslIssuer
from manager.ca.local_issuer import LocalIssuer
from manager.logs.leader_logs import LeaderLogs
from manager.state.core.migrate import SCHEMA
from manager.state.core.transaction import Transaction
from manager.state.objects.node import ManagerMember, Node
from manager.state.replicated_store import ReplicatedStore
from manager.swarm.init import new_cluster
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.compatibility import CompatibilityLevel
from skep.api.types.nodes import NodeDescription, NodeRole, NodeSpec, NodeState, NodeStatus
from skep.api.types.swarm import SwarmInitRequest
from skep.transport.channel import Channel
from tests.fakes.autolock import FakeAutolock
from tests.fakes.id_tokens import FakeIdTokenVerifier
from tests.fakes.image_verifier import FakeImageVerifier
from tests.fakes.membership import FakeMembership, member
from tests.fakes.proposer import FakeProposer

T = TypeVar("T")

NOW_NS = 1_700_000_000_000_000_000


def manager_node(number: int) -> Node:
    """Return a manager `m<number>`, a member of raft."""
    return Node(
        id=f"m{number}",
        spec=NodeSpec(Role="manager", Availability="active"),
        role=NodeRole.MANAGER,
        description=NodeDescription(Hostname=f"host-m{number}"),
        status=NodeStatus(State=NodeState.READY, Addr=f"10.0.0.{number}"),
        manager=ManagerMember(raft_id=number, address=f"10.0.0.{number}:2377"),
    )


def worker_node(number: int) -> Node:
    """Return a worker `w<number>`."""
    return Node(
        id=f"w{number}",
        spec=NodeSpec(Role="worker", Availability="active"),
        description=NodeDescription(Hostname=f"host-w{number}"),
        status=NodeStatus(State=NodeState.READY, Addr=f"10.0.1.{number}"),
    )


def _no_channel(address: str) -> Channel:
    raise AssertionError(address)


class SmallCluster:
    """A store, its log and members, and the `AppEnv` for operations on them."""

    def __init__(self) -> None:
        self.now_ns = NOW_NS
        self.store = ReplicatedStore(lambda: self.now_ns)
        self.log = FakeProposer(self.store.apply)
        self.members = FakeMembership()
        self.issuer = LocalIssuer()
        self.id_tokens = FakeIdTokenVerifier(lambda: self.now_ns)
        self.images = FakeImageVerifier()
        self.env = AppEnv(
            node_id="m1",
            store=self.store,
            rights=UNRESTRICTED,
            members=self.members,
            issuer=self.issuer,
            external_issuer=CfsslIssuer(lambda: None),
            autolock=FakeAutolock(),
            id_tokens=self.id_tokens,
            open_image_verifier=self.images.open,
            logs=LeaderLogs(lambda: None, lambda: None, _no_channel),
        )

    async def populate(self, managers: int = 1, workers: int = 0) -> None:
        """Create the cluster object and the nodes; the first manager is the leader."""
        cluster = new_cluster("c1", SwarmInitRequest(), self.issuer)

        def change(tx: Transaction) -> None:
            tx.clusters.create(cluster)
            for number in range(1, managers + 1):
                tx.nodes.create(manager_node(number))
            for number in range(1, workers + 1):
                tx.nodes.create(worker_node(number))

        await self.store.update(lambda tx: tx.raise_schema(SCHEMA))
        await self.store.update(change)
        self.members.members = [
            member(number, f"m{number}", is_leader=number == 1) for number in range(1, managers + 1)
        ]

    async def set_level(self, level: CompatibilityLevel) -> None:
        """Store a compatibility level. Without one, the cluster has the level 0.3.0."""

        def change(tx: Transaction) -> None:
            tx.clusters.update(replace(tx.clusters.require("c1"), compatibility_level=level))

        await self.store.update(change)

    async def set_labels(self, labels: dict[str, str]) -> None:
        """Add labels to the swarm, without validation."""

        def change(tx: Transaction) -> None:
            cluster = tx.clusters.require("c1")
            spec = replace(cluster.spec, Labels={**cluster.spec.Labels, **labels})
            tx.clusters.update(replace(cluster, spec=spec))

        await self.store.update(change)

    def node(self, node_id: str) -> Node:
        """Return a node as it is now."""
        return self.store.view().nodes.require(node_id)

    async def change_node(self, node_id: str, update: Callable[[Node], Node]) -> None:
        """Replace a node by the result of `update`."""
        await self.store.update(lambda tx: tx.nodes.update(update(tx.nodes.require(node_id))))


@asynccontextmanager
async def small_cluster(managers: int = 1, workers: int = 0) -> AsyncIterator[SmallCluster]:
    """Yield a cluster whose store commits while the block runs."""
    cluster = SmallCluster()
    running = asyncio.create_task(cluster.store.run(cluster.log))
    try:
        await cluster.populate(managers, workers)
        yield cluster
    finally:
        running.cancel()
        with suppress(asyncio.CancelledError):
            await running
