"""The leader's WireGuard loop and the agents' real `WireGuardSync`, with fake interfaces."""

from __future__ import annotations

import asyncio
import dataclasses
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress

import msgspec

from agent.wireguard.sync import WireGuardSync
from manager.dispatcher.agent_sessions import AgentSessions
from manager.state.objects.node import Node, NodeWireGuard
from manager.state.queries.node_status import Registration
from manager.wireguard import operations
from manager.wireguard.core.findings import check_wireguard
from manager.wireguard.core.status import build_status
from manager.wireguard.loop import WireGuardLoop
from protos import calls
from skep.api.errors import SkepError
from skep.api.types.networking.wireguard import WireGuardPhase
from skep.api.types.networking.wireguard_status import WireGuardStatus
from skep.api.types.networking.wireguard_sync import WireGuardUpdate
from skep.api.types.nodes import EngineDescription, NodeDescription
from skep.api.wire_version import VERSION, build_version_plugins
from skep.process.tasks import cancel, wait_first
from tests.fakes.clock import FakeClock
from tests.fakes.link import fake_link
from tests.fakes.small_cluster import NOW_NS, SmallCluster, small_cluster
from tests.fakes.wireguard_device import FakeWireGuardDevice

PHASES = list(WireGuardPhase)


class Agent:
    """A node's daemon. Its device outlives it, as the interface and the key files do."""

    def __init__(self, world: WireGuardCluster, node_id: str, address: str) -> None:
        self.world, self.node_id = world, node_id
        self.address = self.source = address
        self.is_relayed = False
        self.device = FakeWireGuardDevice()
        self.updates: list[WireGuardUpdate] = []
        self.session_id = ""
        self.sync = self._new_sync()
        self._session: asyncio.Task[None] | None = None

    @property
    def phase(self) -> WireGuardPhase:
        return self.device.traffic.Phase if self.device.traffic else WireGuardPhase.OFF

    @property
    def peers(self):
        return {p.NodeID: p for p in self.device.config.Peers} if self.device.config else {}

    @property
    def is_connected(self) -> bool:
        return self._session is not None

    async def register(self, version: int = VERSION) -> None:
        engine = EngineDescription(EngineVersion="0.x", Plugins=build_version_plugins(version))
        description = NodeDescription(Hostname=f"host-{self.node_id}", Engine=engine)
        registration = Registration(description=description, address=self.address)
        self.session_id = await self.world.sessions.admit(self.node_id, registration)

    async def connect(self) -> None:
        await self.disconnect()
        await self.register()
        self._session = asyncio.create_task(self._run_session())

    async def disconnect(self) -> None:
        if self._session is not None:
            await cancel(self._session)
        self._session = None

    async def kill(self) -> None:
        await self.disconnect()
        self.sync = self._new_sync()

    async def watch_wireguard(self, request):
        feed = self.world.loop.watch(self.node_id, request, self.source)
        try:
            async for encoded in feed:
                self.updates.append(msgspec.msgpack.decode(encoded, type=WireGuardUpdate))
                yield self.updates[-1]
        finally:
            feed.release()

    async def report_wireguard(self, report):
        await self.world.loop.report(self.node_id, report)

    def _new_sync(self) -> WireGuardSync:
        device = self.device
        return WireGuardSync(device, device.set_traffic, self.world.clock, lambda: self.node_id)

    async def _run_session(self) -> None:
        sessions = self.world.sessions

        async def follow_messages() -> None:
            while True:
                info = sessions.build_session_info(self.node_id, self.session_id)
                self.sync.set_enabled(is_enabled=info.cluster.has_wireguard)
                await self.world.clock.sleep(0.1)

        handlers = {
            calls.WATCH_WIREGUARD: self.watch_wireguard,
            calls.REPORT_WIREGUARD: self.report_wireguard,
        }
        link = fake_link(handlers, self.world.clock, self.session_id, is_relayed=self.is_relayed)
        with suppress(SkepError):
            await wait_first(follow_messages(), self.sync.run(link))


class WireGuardCluster:
    """The manager `m1` and the workers `w1`, `w2`, ... No node goes down by itself."""

    def __init__(self, cluster: SmallCluster) -> None:
        self.cluster, self.store = cluster, cluster.store
        self.clock = FakeClock(NOW_NS)
        self.agents: dict[str, Agent] = {}
        self.on_step: Callable[[], None] = lambda: None
        self._lead()

    async def join(self, node_id: str) -> Agent:
        """Create a node if it does not exist, and return its agent without a session."""
        if self.store.view().nodes.get(node_id) is None:
            await self.store.update(lambda tx: tx.nodes.create(Node(id=node_id)))
        self.agents[node_id] = Agent(self, node_id, f"10.0.1.{len(self.agents) + 1}")
        return self.agents[node_id]

    async def change_leader(self) -> None:
        connected = [agent for agent in self.agents.values() if agent.is_connected]
        await self.stop()
        self._lead()
        for agent in connected:
            await agent.connect()

    async def stop(self) -> None:
        for agent in self.agents.values():
            await agent.disconnect()
        self.sessions.close()
        await cancel(self._running)

    async def enable(self) -> None:
        await operations.enable(self.env, None)
        await self.settle(lambda: self.status.IsEncrypted and not self.status.WaitingFor)

    @property
    def status(self) -> WireGuardStatus:
        return build_status(self.store.view(), self.loop.observe())

    def list_findings(self, health=None):
        return list(check_wireguard(self.store.view(), self.loop.observe(), health or {}))

    def stored(self, node_id: str) -> NodeWireGuard:
        return self.cluster.node(node_id).wireguard

    async def step(self, seconds: float = 0.1) -> None:
        self.clock.advance(seconds)
        self.cluster.now_ns = self.clock.now_ns()
        for _ in range(10):
            await asyncio.sleep(0)
            self.on_step()
        if self._running.done():
            self._running.result()

    async def settle(self, condition: Callable[[], object]) -> None:
        async with asyncio.timeout(20):
            while not condition():
                await self.step()

    async def idle(self, seconds: float = 20) -> None:
        """Let the cluster do whatever it would do in this time."""
        for _ in range(round(seconds / 0.2)):
            await self.step(0.2)

    def _lead(self) -> None:
        self.sessions = AgentSessions("m1", self.store, self.clock)
        self.loop = WireGuardLoop(self.store, self.clock, self.sessions)
        self.env = dataclasses.replace(self.cluster.env, observe_wireguard=self.loop.observe)
        self._running = asyncio.create_task(self.loop.run())


@asynccontextmanager
async def wireguard_cluster(workers: int = 2) -> AsyncIterator[WireGuardCluster]:
    """Yield a cluster whose nodes have sessions, with WireGuard off."""
    async with small_cluster(workers=workers) as cluster:
        world = WireGuardCluster(cluster)
        try:
            for node in sorted(cluster.store.view().nodes, key=lambda node: node.id):
                await (await world.join(node.id)).connect()
            yield world
        finally:
            await world.stop()
