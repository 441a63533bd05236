"""A harness for the swarm operations."""

from __future__ import annotations

from collections.abc import Sequence
from ipaddress import ip_address

from agent.host.core.addresses import HostInterfaces, Interface
from agent.swarm.core.node_state import SavedNodeState
from agent.swarm.core.swarm_status import SwarmStatus
from agent.swarm.env import SwarmEnv, SwarmMembership
from agent.swarm.node import SwarmNode
from agent.swarm.ports.certificates import SourceAddress
from agent.swarm.ports.manager import ManagerReady
from skep.api.errors import Unsupported
from skep.api.types.nodes import NodeDescription, NodeRole
from skep.api.types.swarm import SwarmJoinRequest
from tests.fakes.certificates import FakeCertificates
from tests.fakes.clock import FakeClock
from tests.fakes.dispatchers import FakeConnector, FakeManager, session_message
from tests.fakes.manager_api import FakeManagerClient
from tests.fakes.manager_process import FakeLauncher
from tests.fakes.node_file import FakeNodeFile
from tests.fakes.swarm_node import create_node, no_host_networks

SELF = "10.0.0.9:2377"
LOCAL = "127.0.0.1:2377"
REMOTE = "10.0.0.1:2377"
JOIN = SwarmJoinRequest(RemoteAddrs=["10.0.0.1"], JoinToken="SWMTKN")


async def _do_nothing() -> None:
    pass


class SwarmHarness:
    """A `SwarmEnv` of fakes; the leader accepts every session."""

    def __init__(self) -> None:
        self.membership = SwarmMembership()
        self.file = FakeNodeFile()
        self.certificates = FakeCertificates(on_disk=NodeRole.MANAGER)
        self.launcher = FakeLauncher([ManagerReady("self", locked=False)])
        self.manager = FakeManagerClient()
        self.leader = FakeManager()
        self.interfaces = [Interface("eth0", (ip_address("10.0.0.9"),))]
        self.source = ""
        self.connected_source = ""
        self.seen_by: dict[str, SourceAddress] = {}
        self.down_links: set[str] = set()
        self.removed: list[str] = []
        self.env = SwarmEnv(
            membership=self.membership,
            file=self.file,
            manager=self.manager,
            clock=FakeClock(),
            host_interfaces=self._machine,
            find_source_address=self._source_towards,
            find_connected_source=self._find_connected_source,
            ask_source_address=self._ask_source_address,
            list_addresses=self._list_addresses,
            list_link_names=self._list_link_names,
            host_networks=no_host_networks,
            describe=self._describe,
            new_node=self._new_node,
            remove_tasks=self._remove_tasks,
            stop_serving=_do_nothing,
            disown_copies=_do_nothing,
            delete_kept_logs=_do_nothing,
        )

    async def _machine(self) -> HostInterfaces:
        return HostInterfaces(self.interfaces)

    async def _source_towards(self, remotes: Sequence[str]) -> str:
        assert [*remotes] == [REMOTE]
        return self.source

    async def _find_connected_source(self, remotes: Sequence[str]) -> str:
        return self.connected_source if remotes else ""

    async def _ask_source_address(self, address: str, token: str) -> SourceAddress:
        if address not in self.seen_by:
            raise Unsupported("unknown method")
        return self.seen_by[address]

    async def _list_addresses(self) -> frozenset[str]:
        return frozenset(str(ip) for interface in self.interfaces for ip in interface.addresses)

    async def _list_link_names(self) -> frozenset[str]:
        return frozenset(interface.name for interface in self.interfaces) | self.down_links

    async def _describe(self) -> NodeDescription:
        return NodeDescription(Hostname="here")

    async def _remove_tasks(self, node_id: str) -> None:
        self.removed.append(node_id)

    async def _new_node(self, state: SavedNodeState) -> SwarmNode:
        self.leader.messages.put_nowait(
            session_message(role=self.certificates.on_disk or NodeRole.WORKER)
        )
        return await self.new_node_without_session(state)

    async def new_node_without_session(self, state: SavedNodeState) -> SwarmNode:
        """Return a node whose session no manager has accepted yet."""
        return create_node(
            state,
            file=self.file,
            certificates=self.certificates,
            launcher=self.launcher,
            connector=FakeConnector(dict.fromkeys((SELF, LOCAL, REMOTE), self.leader)),
            describe=self._describe,
        )

    def joining_as(self, granted: NodeRole) -> None:
        """Make the next join grant this role."""
        self.certificates.on_disk = None
        self.certificates.granted = [granted]

    @property
    def status(self) -> SwarmStatus:
        return self.membership.status
