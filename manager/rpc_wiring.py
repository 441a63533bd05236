"""Wiring of the manager's gRPC services."""

from __future__ import annotations

from functools import partial

from starlette.types import ASGIApp

from manager.access.rpc import AccessService
from manager.api_port.rpc import ApiPortService
from manager.ca.issue import CaEnv
from manager.ca.leader_client import GrpcLeaderCA
from manager.ca.rpc import CAService
from manager.dispatcher.overlay_rpc import OverlayRpcService
from manager.dispatcher.rpc import DispatcherService
from manager.identity.rpc import IdentityService
from manager.images.rpc import ImagesService
from manager.leader.services import CurrentLeaderServices
from manager.logs.rpc import LogsService
from manager.monitoring.history.rpc import HistoryService
from manager.raft.node import RaftNode
from manager.raft.rpc import RaftService
from manager.relay.rpc import RelayService
from manager.reporting.history import History
from manager.server.control_rpc import ManagerControlService
from manager.server.leader_proxy import serve_forwarded
from manager.server.membership_rpc import MembershipService
from manager.server.raft_status import RaftStatusView
from manager.server.tls_identity import TlsState
from manager.state.queries.node_status import get_node_name
from manager.state.replicated_store import ReplicatedStore
from manager.tunnel.rpc import TunnelService
from manager.tunnel.tunnels import Tunnels
from manager.volumes.rpc import VolumesService
from manager.wireguard.rpc import WireGuardService
from skep.process.clock import Clock


def create_grpc_services(
    env: CaEnv,
    store: ReplicatedStore,
    consensus: RaftNode,
    status: RaftStatusView,
    leader: CurrentLeaderServices,
    tls: TlsState,
    app: ASGIApp,
    tunnels: Tunnels,
    clock: Clock,
    history: History,
) -> dict[str, object]:
    """Return the handler of each gRPC service, by the service's name."""
    return {
        "skep.v1.Raft": RaftService(consensus.inbound),
        "skep.v1.Membership": MembershipService(
            consensus.membership, lambda: env.store.view().schema
        ),
        "skep.v1.Control": ManagerControlService(
            partial(serve_forwarded, app), status.local_status
        ),
        "skep.v1.History": HistoryService(history, clock),
        "skep.v1.Dispatcher": DispatcherService(
            leader.create_getter(lambda term: term.sessions),
            leader.create_getter(lambda term: term.dispatch),
            status.leader,
        ),
        "skep.v1.Overlay": OverlayRpcService(
            leader.create_getter(lambda term: term.overlays),
            leader.create_getter(lambda term: term.network_keys),
            leader.create_getter(lambda term: term.collector.reports),
            store,
            clock,
        ),
        "skep.v1.Tunnel": TunnelService(
            tunnels, leader.create_getter(lambda term: term.node_broker)
        ),
        "skep.v1.Relay": RelayService(
            env.node_id, consensus, status.leader, lambda id_: get_node_name(store.view(), id_)
        ),
        "skep.v1.CA": CAService(env, consensus, GrpcLeaderCA(lambda: tls.credentials)),
        "skep.v1.Access": AccessService(leader.create_getter(lambda term: term.access_feed)),
        "skep.v1.WireGuard": WireGuardService(leader.create_getter(lambda term: term.wireguard)),
        "skep.v1.ApiPort": ApiPortService(leader.create_getter(lambda term: term.api_ports)),
        "skep.v1.Identity": IdentityService(store, consensus.read_barrier),
        "skep.v1.Volumes": VolumesService(store),
        "skep.v1.Images": ImagesService(
            leader.create_getter(lambda term: term.images),
            leader.create_getter(lambda term: term.image_judge),
            leader.create_getter(lambda term: term.image_copies),
        ),
        "skep.v1.Logs": LogsService(
            leader.create_getter(lambda term: term.log_broker),
            leader.create_getter(lambda term: term.node_broker),
        ),
    }
