"""Wiring of a swarm node: choose the adapters of its link and certificate, and add the features."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial

from agent.feature import DaemonContext, NodeContext
from agent.features import FEATURES, SERVING_FEATURES
from agent.host.interfaces import list_addresses
from agent.link.grpc_connection import GrpcConnector
from agent.link.relay_client import GrpcRelays
from agent.swarm.adapters.ca_client import GrpcCaClient
from agent.swarm.adapters.certificate_files import DiskCertificates
from agent.swarm.certificates import NodeCertificates
from agent.swarm.core.node_state import Boot, SavedNodeState
from agent.swarm.env import SwarmMembership
from agent.swarm.events import follow_events
from agent.swarm.node import SwarmNode
from agent.swarm.node_env import NodeEnv
from agent.swarm.ports.manager import LocalManagerClient, ManagerLauncher
from agent.swarm.ports.node_file import NodeFile
from agent.swarm.unlock import fetch_unlock_key
from skep.api.types.cluster_networks import HostNetworks
from skep.api.types.nodes import NodeDescription
from skep.pki.channels import Credentials, open_session_channel, open_upload_channel
from skep.pki.manager_channel import open_local_session_channel
from skep.process.supervisor import LoopSupervisor
from skep.transport.any_stub import AnyChannel


def new_node(
    state: SavedNodeState,
    *,
    daemon: DaemonContext,
    file: NodeFile,
    launcher: ManagerLauncher,
    manager: LocalManagerClient,
    supervisor: LoopSupervisor,
    describe: Callable[[], Awaitable[NodeDescription]],
    host_networks: Callable[[], Awaitable[HostNetworks]],
    membership: SwarmMembership,
    boot: Boot,
) -> SwarmNode:
    """Create a node without starting it."""
    certificates = NodeCertificates(
        DiskCertificates(file.directory),
        GrpcCaClient(),
        partial(fetch_unlock_key, manager),
        daemon.clock,
        daemon.random,
    )
    publish_event = partial(daemon.engine.containers.events.publish, scope="swarm")
    env = NodeEnv(
        file=file,
        certificates=certificates,
        launcher=launcher,
        connector=_create_connector(lambda: node),
        relays=GrpcRelays(),
        clock=daemon.clock,
        random=daemon.random,
        supervisor=supervisor,
        describe=describe,
        host_networks=host_networks,
        follow_events=partial(follow_events, manager, daemon.clock, publish_event),
        on_failure=membership.record_failure,
        on_refusal=membership.record_refusal,
        boot=boot,
        list_addresses=list_addresses,
    )
    node: SwarmNode = SwarmNode(env, state)
    context = NodeContext(daemon, node)
    node.set_features([feature.create(context) for feature in FEATURES], context)
    return node


async def remove_swarm_state(daemon: DaemonContext, node_id: str) -> None:
    """Remove the swarm's tasks, networks and settings from this machine; see `NodeFeature`."""
    for feature in reversed(FEATURES):
        await feature.leave(daemon, node_id)


async def stop_serving(daemon: DaemonContext) -> None:
    """Remove the swarm's tasks and networks, but keep its policies and logs."""
    for feature in SERVING_FEATURES:
        await feature.leave(daemon, "")


def _create_connector(get_node: Callable[[], SwarmNode]) -> GrpcConnector:
    def open_channel(
        open_remote: Callable[[str, Credentials], AnyChannel],
        address: str,
        credentials: Credentials,
    ) -> AnyChannel:
        # Reach the local manager without grpcio (17 MB), so that a sole manager never loads it.
        if get_node().is_own_manager(address):
            return open_local_session_channel(address, credentials)
        return open_remote(address, credentials)

    return GrpcConnector(
        partial(open_channel, open_session_channel), partial(open_channel, open_upload_channel)
    )
