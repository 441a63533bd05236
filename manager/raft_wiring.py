"""Wiring of the store, Raft and the channels to other managers."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from manager.adapters import ManagerAdapters
from manager.ca.dates import RedatedCredentials
from manager.ca.external_issuer import CfsslIssuer
from manager.ca.issuer import Issuer
from manager.monitoring.prometheus import PrometheusMetrics
from manager.overload.heartbeat_repeater import HeartbeatRepeater
from manager.overload.monitor import LoadMonitor
from manager.raft.node import RaftNode
from manager.raft.transport.grpc_transport import GrpcRaftTransport
from manager.raft.transport.interface import RaftTransport
from manager.reporting.history import History
from manager.server.instrumented import InstrumentedStorage
from manager.server.manager_client import ManagerClient
from manager.server.metrics import collect_gauges
from manager.server.raft_status import RaftStatusView
from manager.server.tls_identity import TlsState
from manager.startup.bootstrap import BootstrapResult
from manager.startup.options import ManagerOptions
from manager.state.cluster_clock import ClusterClock
from manager.state.core.entry import EntryLimits
from manager.state.directory import OpenedRaftLog, StateDirectory
from manager.state.replicated_store import ReplicatedStore
from manager.unlock.auto_unlock import AutoUnlock
from skep.api.addresses import local_address
from skep.pki.channels import Credentials
from skep.process.bursts import BurstCoalescer
from skep.process.clock import Clock
from skep.process.supervisor import LoopSupervisor
from skep.transport.channel import Channel

# The maximum delay before the control loops see a change during a burst of writes.
_WATCH_DELAY_S = 0.02


@dataclass(frozen=True, slots=True, kw_only=True)
class ManagerCore:
    """The components that all others build on: the store, Raft, and the channels to peers."""

    options: ManagerOptions
    node_id: str
    adapters: ManagerAdapters
    supervisor: LoopSupervisor
    store: ReplicatedStore
    load: LoadMonitor
    metrics: PrometheusMetrics
    client: ManagerClient
    tls: TlsState
    open_channel: Callable[[str], Channel]
    storage: InstrumentedStorage
    consensus: RaftNode
    status: RaftStatusView
    history: History

    @property
    def clock(self) -> Clock:
        """The manager's clock, which shows the cluster time."""
        return self.store.clock


def create_core(
    state: StateDirectory,
    options: ManagerOptions,
    bootstrapped: BootstrapResult,
    credentials: Credentials,
    adapters: ManagerAdapters,
    auto_unlock: AutoUnlock | None,
    issuer: Issuer,
) -> ManagerCore:
    """Create the store and the Raft node."""

    def open_channel(address: str) -> Channel:
        is_self = address == options.advertise
        return tls.open_channel(local_address(options.listen) if is_self else address)

    node_id, raft_log, clock = bootstrapped.identity.node_id, bootstrapped.log, adapters.clock
    store = ReplicatedStore(
        ClusterClock(clock.now_ns, clock.now_s, clock.sleep),
        EntryLimits(max_fill_s=0.01, max_change_s=0.02),
        wakeups=BurstCoalescer(_WATCH_DELAY_S),
    )
    load = LoadMonitor(clock)
    metrics = PrometheusMetrics(lambda: (*collect_gauges(consensus, store), *load.collect_gauges()))
    client = ManagerClient(open_channel)
    tls: TlsState = TlsState(
        bootstrapped.identity,
        credentials,
        state,
        store,
        client.reset,
        adapters.prepare_channels,
        clock,
        RedatedCredentials(issuer, CfsslIssuer(lambda: tls.credentials), clock),
    )
    storage = InstrumentedStorage(raft_log.storage, metrics.observe_write)
    consensus: RaftNode = _create_raft_node(
        raft_log, storage, store, options, open_channel, adapters
    )
    status = RaftStatusView(
        node_id,
        consensus,
        client,
        lambda: auto_unlock.error if auto_unlock else "",
        load.meter,
        store.clock,
    )
    return ManagerCore(
        options=options,
        node_id=node_id,
        adapters=adapters,
        supervisor=adapters.create_supervisor(clock),
        store=store,
        load=load,
        metrics=metrics,
        client=client,
        tls=tls,
        open_channel=open_channel,
        storage=storage,
        consensus=consensus,
        status=status,
        history=History(),
    )


def _create_raft_node(
    raft_log: OpenedRaftLog,
    storage: InstrumentedStorage,
    store: ReplicatedStore,
    options: ManagerOptions,
    open_channel: Callable[[str], Channel],
    adapters: ManagerAdapters,
) -> RaftNode:
    create_transport = partial(
        GrpcRaftTransport,
        raft_log.stored.raft_id,
        options.advertise,
        open_channel,
        random=adapters.random.random,
    )
    transport: RaftTransport = create_transport()
    if adapters.has_threads:
        transport = HeartbeatRepeater(
            transport,
            partial(create_transport, has_append_stream=False),
            lambda: consensus.leader_id,
            lambda: consensus.heartbeat_interval_s,
        )
    consensus: RaftNode = RaftNode(
        local_member=raft_log.local_member,
        storage=storage,
        stored=raft_log.stored,
        transport=transport,
        machine=store,
        clock=adapters.clock,
        random_below=adapters.random.randrange,
    )
    return consensus
