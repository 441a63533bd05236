"""A swarm node with fake managers."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from agent.access.replica import AccessReplica
from agent.host.core.addresses import NodeAddresses
from agent.swarm.bootstrap import StartMode
from agent.swarm.core.node_state import PendingJoin, SavedNodeState, initial_state
from agent.swarm.core.swarm_status import ManagerPhase
from agent.swarm.node import SwarmNode
from agent.swarm.ports.manager import ManagerFailed, ManagerReady
from skep.api.types.nodes import NodeDescription, NodeRole
from tests.fakes.certificates import FakeCertificates
from tests.fakes.clock import FakeClock
from tests.fakes.dispatchers import FakeConnector, FakeManager
from tests.fakes.manager_process import FakeLauncher
from tests.fakes.node_file import FakeNodeFile
from tests.fakes.swarm_node import create_node
from tests.support.waiting import step_until

ADDRESSES = NodeAddresses("0.0.0.0:2377", "10.0.0.9:2377", "", "10.0.0.9")
REMOTE = "10.0.0.1:2377"
MEMBER = initial_state(ADDRESSES, PendingJoin(remotes=(REMOTE,), token="", availability=""))
MANAGER, WORKER = NodeRole.MANAGER, NodeRole.WORKER


class NodeHarness:
    """A swarm node whose dependencies are fakes."""

    def __init__(
        self,
        state: SavedNodeState,
        certificates: FakeCertificates,
        *outcomes: ManagerReady | ManagerFailed,
        **options,
    ) -> None:
        self.certificates = certificates
        self.file = FakeNodeFile()
        self.launcher = FakeLauncher([*outcomes] or [ManagerReady("self", locked=False)])
        self.leader = FakeManager()
        self.clock = FakeClock()
        self.access = AccessReplica()
        self.saved_trust_policy = b""
        self.failures: list[str] = []
        self.node = create_node(
            state,
            clock=self.clock,
            replica=self.access,
            set_trust_policy=self._set_trust_policy,
            file=self.file,
            certificates=certificates,
            launcher=self.launcher,
            connector=FakeConnector({REMOTE: self.leader, "127.0.0.1:2377": self.leader}),
            describe=self._describe,
            on_failure=self.failures.append,
            **options,
        )

    async def _set_trust_policy(self, document: bytes) -> bool:
        if not self.certificates.is_disk_full:
            self.saved_trust_policy = document
        return self.saved_trust_policy == document

    async def _describe(self) -> NodeDescription:
        return NodeDescription(Hostname="here")

    @asynccontextmanager
    async def running(self, mode: StartMode) -> AsyncIterator[SwarmNode]:
        self.node.start(mode)
        try:
            yield self.node
        finally:
            await self.node.stop()

    async def manager_phase(self, phase: ManagerPhase) -> None:
        await step_until(lambda: self.node.status.manager is phase, phase.name)
