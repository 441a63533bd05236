"""Leader-only components, such as the dispatcher and the log broker, created for each term."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Mapping
from dataclasses import dataclass
from functools import partial
from secrets import token_bytes
from typing import TypeVar

from manager.access.feed import AccessFeed
from manager.allocator.core.network_keys import SECRET_BYTES
from manager.allocator.network_keys import NetworkKeyLoop
from manager.api_port.ports import ApiPorts
from manager.autoscale.loop import AutoscaleLoop
from manager.ca.expire_join_tokens import JoinTokenLoop
from manager.ca.issuer import Issuer
from manager.ca.rotate_ca import RootRotationLoop
from manager.data.backups.loop import BackupLoop
from manager.data.cluster.driver import ClusterBackupDriver
from manager.data.cluster.loop import ClusterBackupLoop
from manager.data.drivers import create_drivers
from manager.data.operations.loop import OperationLoop
from manager.dispatcher.agent_sessions import AgentSessions
from manager.dispatcher.loop import DispatchLoop
from manager.dispatcher.overlays import OverlayLoop
from manager.gateway.acme_server import ConnectAcme
from manager.gateway.certificate_loop import CertificateLoop
from manager.identity.loop import SigningKeyLoop
from manager.identity.vault import check_key
from manager.images.cleanup.judge import ImageJudge
from manager.images.copy_loop import CopyLoop
from manager.images.tracker import ImageTracker
from manager.leader.run_loops import TermLoops
from manager.leader.service_loops import create_service_loops
from manager.logs.broker import LogBroker
from manager.loops.controller import run_on_demand
from manager.monitoring.alerts.core.outbox import ALERT_OUTBOX
from manager.monitoring.alerts.loop import AlertLoop, RunChecks
from manager.monitoring.anomalies.loop import AnomalyLoop
from manager.monitoring.history.close_steps import StepCloser
from manager.monitoring.stats.loop import StatsLoop
from manager.nodes.role_loop import RoleLoop
from manager.outbound.metrics_provider import MetricsProvider
from manager.overload.monitor import LoadMonitor, announce_overload
from manager.raft.member_status import StatusSource
from manager.raft.members import RaftMembers
from manager.reporting.history import History
from manager.reporting.traffic_verdicts import TrafficVerdicts
from manager.rollouts.analysis.core.reports import GatewayReports
from manager.rollouts.analysis.core.results import CheckResultCache
from manager.rollouts.collector import RolloutCollector
from manager.rollouts.notifications.loop import NotificationLoop
from manager.runs.loop import OneOffLoop
from manager.secrets.sources import (
    SourceClient,
    SourceLoopEnv,
    create_source_clients,
    create_source_loops,
)
from manager.state.backup_codec import BackupCodec
from manager.state.core.tables import VOLUMES
from manager.state.objects.node import Node
from manager.state.replicated_store import ReplicatedStore
from manager.trust.admission import run_verifier_standby
from manager.tunnel.broker import NodeBroker
from manager.tunnel.tunnels import OpenStream
from manager.upgrades.raise_schema import SchemaLoop
from manager.volumes.loop import VolumeLoop
from manager.volumes.plugin import connect_controller
from manager.wireguard.loop import WireGuardLoop
from skep.api.types.volume_operations import VolumeOperationKind
from skep.process.clock import Clock
from skep.process.supervisor import Loop

T = TypeVar("T")


@dataclass(frozen=True, slots=True, kw_only=True)
class LeaderEnv:
    """Dependencies of the leader's services. Unlike the services, they outlive a leadership term.

    unreachable_managers:  returns the nodes whose Raft members do not respond to the leader.
    is_host_up:            probes whether a host is up, even if its daemon is not running.
    keep_verifier_ready:   keeps the keyless signature verifier running, until cancelled.
    """

    node_id: str
    store: ReplicatedStore
    clock: Clock
    load: LoadMonitor
    members: RaftMembers
    statuses: StatusSource
    issuer: Issuer
    metrics_provider: MetricsProvider
    connect_acme: ConnectAcme
    unreachable_managers: Callable[[], Collection[str]]
    is_host_up: Callable[[str], Awaitable[bool]]
    keep_verifier_ready: Callable[[], Awaitable[None]]
    open_stream: OpenStream
    backups: BackupCodec
    history: History
    run_checks: RunChecks


@dataclass(frozen=True, slots=True, kw_only=True)
class LeaderServices:
    """One term's components, for use by gRPC methods and routes, and its control loops by name."""

    sessions: AgentSessions
    dispatch: DispatchLoop
    access_feed: AccessFeed
    api_ports: ApiPorts
    node_broker: NodeBroker
    log_broker: LogBroker
    overlays: OverlayLoop
    network_keys: NetworkKeyLoop
    wireguard: WireGuardLoop
    collector: RolloutCollector
    traffic_verdicts: TrafficVerdicts
    autoscaling: AutoscaleLoop
    one_offs: OneOffLoop
    images: ImageTracker
    image_judge: ImageJudge
    image_copies: CopyLoop
    volume_operations: OperationLoop
    secret_clients: Mapping[str, SourceClient]
    loops: Mapping[str, Loop]


class CurrentLeaderServices:
    """Holds the `LeaderServices` of the current term; empty on a follower."""

    def __init__(self, env: LeaderEnv) -> None:
        self._env = env
        self._services: LeaderServices | None = None

    def start_term(self) -> TermLoops:
        """Create the services of a new term. They are current until the term is closed."""
        self._services = services = _create_services(self._env)

        def close() -> None:
            self._services = None
            services.log_broker.close()
            services.sessions.close()

        return TermLoops(services.loops, close)

    async def is_node_running(self, node: Node) -> bool:
        """Return whether a down node's machine is known to run; False on a follower."""
        return self._services is not None and await self._services.sessions.is_still_running(node)

    def create_getter(self, select: Callable[[LeaderServices], T]) -> Callable[[], T | None]:
        """Return a getter for one component of the current term; it returns None on a follower."""
        return lambda: None if self._services is None else select(self._services)


def _create_services(env: LeaderEnv) -> LeaderServices:
    store, clock = env.store, env.clock
    sessions = AgentSessions(
        env.node_id, store, clock, env.unreachable_managers, env.is_host_up, env.load, env.history
    )
    dispatch = DispatchLoop(store, clock, sessions)
    access_feed = AccessFeed(store, sessions)
    node_broker = NodeBroker(sessions)
    log_broker = LogBroker(store, clock, node_broker)
    overlays = OverlayLoop(store, clock, sessions)
    network_keys = NetworkKeyLoop(store, clock, store.now_ns, partial(token_bytes, SECRET_BYTES))
    wireguard = WireGuardLoop(store, clock, sessions)
    collector = RolloutCollector(GatewayReports(), sessions.connections, CheckResultCache())
    traffic_verdicts = TrafficVerdicts()
    autoscaling = AutoscaleLoop(
        store, clock, sessions.stats, collector.reports, env.metrics_provider
    )
    certificates = CertificateLoop(
        store, clock, store.now_ns, env.connect_acme, overlays.wait_confirmed
    )
    secret_clients = create_source_clients(store, clock)
    one_offs = OneOffLoop(store, clock)
    images = ImageTracker(store, clock, sessions)
    image_copies = CopyLoop(store, clock, sessions, images)
    cluster_backups = ClusterBackupDriver(env.backups, images)
    drivers = {**create_drivers(), VolumeOperationKind.CLUSTER_BACKUP: cluster_backups}
    volume_operations = OperationLoop(store, clock, env.open_stream, drivers)
    return LeaderServices(
        sessions=sessions,
        dispatch=dispatch,
        access_feed=access_feed,
        api_ports=ApiPorts(store, sessions),
        node_broker=node_broker,
        log_broker=log_broker,
        overlays=overlays,
        network_keys=network_keys,
        wireguard=wireguard,
        collector=collector,
        traffic_verdicts=traffic_verdicts,
        autoscaling=autoscaling,
        one_offs=one_offs,
        images=images,
        image_judge=ImageJudge(store, clock, images),
        image_copies=image_copies,
        volume_operations=volume_operations,
        secret_clients=secret_clients,
        loops={
            "sessions": sessions.run,
            **_create_cluster_loops(env),
            "access feed": access_feed.run,
            "dispatch": dispatch.run,
            "stats": StatsLoop(store, clock, sessions.stats).run,
            "anomalies": AnomalyLoop(store, clock, sessions.stats.traffic, traffic_verdicts).run,
            "alerts": AlertLoop(store, clock, env.run_checks, traffic_verdicts).run,
            "history": StepCloser(clock, sessions.stats).run,
            "logs": log_broker.run,
            "overlays": overlays.run,
            "network keys": network_keys.run,
            "wireguard": wireguard.run,
            "autoscale": autoscaling.run,
            "one-off tasks": one_offs.run,
            "certificates": certificates.run,
            "needed images": image_copies.needed_loop.run,
            "image copies": image_copies.run,
            "volume operations": volume_operations.run,
            "backup schedules": BackupLoop(store, clock).run,
            "cluster backups": ClusterBackupLoop(store, clock).run,
            **create_source_loops(SourceLoopEnv(store, clock, dispatch, secret_clients)),
            **create_service_loops(
                store,
                clock,
                env.metrics_provider,
                collector,
                env.open_stream,
                sessions.health,
                traffic_verdicts,
                images.copies.has_digest,
            ),
        },
    )


def _create_cluster_loops(env: LeaderEnv) -> dict[str, Loop]:
    """Return the loops that share no component with gRPC methods and routes."""
    store, clock = env.store, env.clock

    async def run_volumes() -> None:
        await VolumeLoop(store, clock, connect_controller).run()

    return {
        "overload": partial(announce_overload, env.node_id, store, env.load.meter, clock),
        "webhooks": NotificationLoop(store, clock, env.metrics_provider, ALERT_OUTBOX).run,
        "roles": RoleLoop(env.node_id, store, env.members).run,
        "rotation": RootRotationLoop(store, env.issuer).run,
        "join tokens": JoinTokenLoop(store, clock, env.issuer).run,
        "schema": SchemaLoop(store, env.members, env.statuses, clock).run,
        "volumes": partial(run_on_demand, store, VOLUMES, lambda _: True, run_volumes),
        "signing keys": SigningKeyLoop(store, clock, partial(check_key, store)).run,
        "verifier": partial(run_verifier_standby, store, env.keep_verifier_ready),
    }
