"""The dependencies of a swarm node."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass

from agent.link.connection import Connector, Relays
from agent.swarm.core.node_state import Boot
from agent.swarm.ports.certificates import Certificates
from agent.swarm.ports.manager import ManagerLauncher
from agent.swarm.ports.node_file import NodeFile
from skep.api.types.cluster_networks import HostNetworks
from skep.api.types.nodes import NodeDescription
from skep.process.backoff import RandomSource
from skep.process.clock import Clock
from skep.process.supervisor import LoopSupervisor


@dataclass(frozen=True, slots=True)
class NodeEnv:
    """The dependencies of a node.

    follow_events: republishes the local manager's events.
    on_failure:    is told why a vital part of a running node has ended, so that the daemon exits.
    on_refusal:    is called when the node has ended because this machine is a clone.
    """

    file: NodeFile
    certificates: Certificates
    launcher: ManagerLauncher
    connector: Connector
    relays: Relays
    clock: Clock
    random: RandomSource
    describe: Callable[[], Awaitable[NodeDescription]]
    host_networks: Callable[[], Awaitable[HostNetworks]]
    supervisor: LoopSupervisor
    follow_events: Callable[[], Awaitable[None]]
    on_failure: Callable[[str], None]
    on_refusal: Callable[[], None]
    boot: Boot
    list_addresses: Callable[[], Awaitable[frozenset[str]]]
