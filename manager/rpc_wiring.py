"""Wiring of the manager's gRPC services."""

from __future__ import annotations

from functools import partial

from starlette.types import ASGIApp

from manager.ca.issue import CaEnv
from manager.ca.leader_client import GrpcLeaderCA
from manager.ca.rpc import CAService
from manager.features import FEATURES, AllFeaturesEnv
from manager.monitoring.history.rpc import HistoryService
from manager.raft.rpc import RaftService
from manager.raft_wiring import ManagerCore
from manager.relay.rpc import RelayService
from manager.server.control_rpc import ManagerControlService
from manager.server.leader_proxy import serve_forwarded
from manager.server.membership_rpc import MembershipService
from manager.server.rpc_handlers import add_handlers
from manager.state.queries.node_status import get_node_name
from manager.tunnel.broker import NodeBroker
from manager.tunnel.rpc import TunnelService
from manager.tunnel.tunnels import Tunnels
from skep.transport.server import RpcServer


def add_rpc_methods(
    server: RpcServer,
    *,
    core: ManagerCore,
    env: CaEnv,
    features: AllFeaturesEnv,
    app: ASGIApp,
    tunnels: Tunnels,
) -> None:
    """Register the features' handlers, and the services that are called without a session."""
    add_handlers(
        server, (handler for feature in FEATURES for handler in feature.handlers), features
    )
    consensus, status, view = core.consensus, core.status, core.store.view
    services = {
        "Raft": RaftService(consensus.inbound),
        "Membership": MembershipService(consensus.membership, lambda: view().schema),
        "Control": ManagerControlService(partial(serve_forwarded, app), status.local_status),
        "History": HistoryService(core.history, core.clock),
        "Tunnel": TunnelService(tunnels, features.current.create_finder(NodeBroker)),
        "Relay": RelayService(
            env.node_id, consensus, status.leader, lambda id_: get_node_name(view(), id_)
        ),
        "CA": CAService(
            env,
            consensus,
            GrpcLeaderCA(lambda: core.tls.credentials, core.adapters.prepare_channels),
            core.store.clock,
        ),
    }
    for name, servicer in services.items():
        server.add_service(f"skep.v1.{name}", servicer)
