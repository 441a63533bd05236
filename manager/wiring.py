"""The manager's wiring: chooses the adapters and connects the components."""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import Callable
from functools import partial

from fastapi import FastAPI
from fastapi.middleware import Middleware

from manager.access.oidc.id_token_verifier import create_verifier
from manager.access.source import ManagerAccess
from manager.app import AppEnv, create_manager_app
from manager.ca.external_issuer import CfsslIssuer
from manager.ca.issuer import Issuer
from manager.ca.local_issuer import LocalIssuer
from manager.dispatcher.host_probe import is_host_up
from manager.gateway.acme_session import connect_acme
from manager.leader.services import CurrentLeaderServices, LeaderEnv
from manager.lifecycle.components import ManagerComponents
from manager.lifecycle.process import ReadyNotice, run_process
from manager.logs.leader_logs import LeaderLogs
from manager.monitoring.events.env import EventsEnv
from manager.monitoring.prometheus import PrometheusMetrics
from manager.outbound.http_metrics_provider import HttpMetricsProvider
from manager.overload.heartbeat_repeater import HeartbeatRepeater
from manager.overload.monitor import LoadMonitor
from manager.raft.node import RaftNode
from manager.raft.storage.keys import Keys
from manager.raft.transport.grpc_transport import GrpcRaftTransport
from manager.relay.cut_off import CutOffExplainer
from manager.routing.env import ManagerEnv
from manager.rpc_wiring import create_grpc_services
from manager.server.app import list_leader_middleware
from manager.server.instrumented import InstrumentedProposer, InstrumentedStorage
from manager.server.manager_client import ManagerClient
from manager.server.membership_client import MembershipClient
from manager.server.metrics import collect_gauges, read_disk_gauges
from manager.server.raft_status import RaftStatusView
from manager.server.tls_identity import TlsState
from manager.server.unlock_key_client import announce_unlock_key
from manager.startup.autolock import AutolockWatcher
from manager.startup.bootstrap import BootstrapResult, bootstrap
from manager.startup.options import InitConfig, ManagerOptions
from manager.state.core.entry import EntryLimits
from manager.state.directory import StateDirectory
from manager.state.replicated_store import ReplicatedStore
from manager.swarm.backup_file import AesGcmBackupCodec
from manager.trust.image_verifier import RegistryImageVerifier
from manager.tunnel.forwarder import TunnelForwarder
from manager.tunnel.rpc import order_dial
from manager.tunnel.tunnels import Tunnels
from manager.unlock.auto_unlock import AutoUnlock, UnlockKeyCipher
from manager.unlock.command import CommandCipher
from manager.unlock.transit import TransitCipher
from skep.api.access.control import AccessControl
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.addresses import local_address
from skep.api.audit.recorder import DIRECTORY_NAME
from skep.pki.channels import Credentials
from skep.process.bursts import BurstCoalescer
from skep.process.clock import Clock, SystemClock
from skep.process.malloc import limit_malloc_arenas
from skep.registry import config_file
from skep.transport.channel import Channel

# The longest delay of the control loops during a burst of writes.
_WATCH_DELAY_S = 0.02


async def run(
    options: ManagerOptions,
    init_config: InitConfig,
    on_ready: Callable[[ReadyNotice], None],
    stop: asyncio.Event,
    access: AccessControl | None = None,
    on_unlock_attempt: Callable[[str], None] = lambda _: None,
) -> None:
    """Run a manager with the real adapters until `stop` is set. Errors: as `run_process`.

    access: replaces the enforcement of the cluster's access policy.
    """
    limit_malloc_arenas()
    clock = SystemClock()
    state = StateDirectory(options.state_dir, Keys(options.state_dir, clock.now_s))
    auto_unlock = _create_auto_unlock(options, state, clock)
    manager_access = ManagerAccess.create(
        options.audit_dir or options.state_dir / DIRECTORY_NAME, access
    )
    try:
        await run_process(
            options,
            init_config,
            state=state,
            clock=clock,
            open_manager=partial(_open_manager, state, clock, manager_access, auto_unlock),
            auto_unlock=auto_unlock,
            on_unlock_attempt=on_unlock_attempt if auto_unlock else lambda _: None,
            on_ready=on_ready,
            stop=stop,
            access=manager_access.control,
            get_authority=manager_access.source.get_authority,
        )
    finally:
        await manager_access.recorder.close()


def _create_auto_unlock(
    options: ManagerOptions, state: StateDirectory, clock: Clock
) -> AutoUnlock | None:
    settings = options.auto_unlock
    if settings is None:
        return None
    cipher: UnlockKeyCipher
    if settings.vault is not None:
        cipher = TransitCipher(settings.vault)
    else:
        assert settings.command is not None
        cipher = CommandCipher(settings.command)
    return AutoUnlock(state.directory, state.keys, cipher, clock)


async def _open_manager(
    state: StateDirectory,
    clock: Clock,
    access: ManagerAccess,
    auto_unlock: AutoUnlock | None,
    options: ManagerOptions,
    init_config: InitConfig,
) -> ManagerComponents:
    issuer = LocalIssuer()
    bootstrapped = await bootstrap(state, options, init_config, issuer, clock)
    try:
        credentials = await state.credentials()
        return _wire(state, options, bootstrapped, credentials, issuer, clock, access, auto_unlock)
    except BaseException:
        await bootstrapped.log.storage.close()
        raise


def _wire(
    state: StateDirectory,
    options: ManagerOptions,
    bootstrapped: BootstrapResult,
    credentials: Credentials,
    issuer: Issuer,
    clock: Clock,
    access: ManagerAccess,
    auto_unlock: AutoUnlock | None,
) -> ManagerComponents:
    def open_channel(address: str) -> Channel:
        is_self = address == options.advertise
        return tls.open_channel(local_address(options.listen) if is_self else address)

    node_id, raft_log = bootstrapped.identity.node_id, bootstrapped.log
    store = access.source.store = ReplicatedStore(
        time.time_ns,
        EntryLimits(max_fill_s=0.01, max_change_s=0.02),
        wakeups=BurstCoalescer(_WATCH_DELAY_S),
    )
    load = LoadMonitor(clock)
    metrics = PrometheusMetrics(lambda: (*collect_gauges(consensus, store), *load.collect_gauges()))
    client = ManagerClient(open_channel)
    tls = TlsState(bootstrapped.identity, credentials, state, store, client.reset)
    storage = InstrumentedStorage(raft_log.storage, metrics.observe_write)
    create_transport = partial(
        GrpcRaftTransport, raft_log.stored.raft_id, options.advertise, open_channel
    )
    consensus: RaftNode = RaftNode(
        local_member=raft_log.local_member,
        log=storage,
        stored=raft_log.stored,
        transport=HeartbeatRepeater(
            create_transport(),
            partial(create_transport, has_append_stream=False),
            lambda: consensus.leader_id,
            lambda: consensus.heartbeat_interval_s,
        ),
        machine=store,
        clock=clock,
        random_below=random.SystemRandom().randrange,
    )
    status = RaftStatusView(
        node_id, consensus, client, lambda: auto_unlock.error if auto_unlock else "", load.meter
    )
    autolock = AutolockWatcher(
        state.keys,
        store,
        consensus,
        clock,
        auto_unlock,
        partial(announce_unlock_key, status, node_id, open_channel),
    )
    image_verifier = RegistryImageVerifier(
        options.registry_config or options.socket.with_name(config_file.FILE_NAME),
        options.socket.with_name("sigstore"),
        clock,
    )
    tunnels = Tunnels(
        options.advertise, partial(order_dial, lambda: consensus.leader_address, open_channel)
    )
    leader = CurrentLeaderServices(
        _create_leader_env(node_id, store, status, issuer, image_verifier, clock, load, tunnels)
    )
    cluster_env = AppEnv(
        node_id=node_id,
        store=store,
        rights=UNRESTRICTED,
        members=status,
        issuer=issuer,
        external_issuer=CfsslIssuer(lambda: tls.credentials),
        logs=LeaderLogs(
            leader.create_getter(lambda term: term.log_broker),
            lambda: consensus.leader_address,
            open_channel,
        ),
        autolock=autolock,
        id_tokens=create_verifier(clock),
        open_image_verifier=image_verifier.open,
        health=leader.create_getter(lambda term: term.sessions.health),
        rollout_collector=leader.create_getter(lambda term: term.collector),
        stats=leader.create_getter(lambda term: term.stats),
        access_feed=leader.create_getter(lambda term: term.access_feed),
        secret_clients=leader.create_getter(lambda term: term.secret_clients),
        renew_one_off=leader.create_getter(lambda term: term.one_offs.renew),
        scaling_evaluations=leader.create_getter(lambda term: term.autoscaling.evaluations),
    )
    manager_env = ManagerEnv(
        leadership=consensus,
        members=status,
        statuses=status,
        store=store,
        backups=AesGcmBackupCodec(),
        metrics=metrics,
        clock=clock,
        read_disk_gauges=partial(read_disk_gauges, options.state_dir),
    )
    app = _create_app(cluster_env, manager_env, client, tunnels, access, load)
    return ManagerComponents(
        options=options,
        state=state,
        bootstrap=bootstrapped,
        clock=clock,
        load=load,
        storage=storage,
        consensus=consensus,
        proposer=InstrumentedProposer(consensus, metrics.observe_proposal),
        store=store,
        status=status,
        tls=tls,
        autolock=autolock,
        auto_unlock=auto_unlock,
        client=client,
        image_verifier=image_verifier,
        membership_client=MembershipClient(open_channel),
        open_channel=open_channel,
        app=app,
        enforcer=access.enforcer,
        grpc_services=create_grpc_services(
            cluster_env, store, consensus, status, leader, tls, app, tunnels, clock
        ),
        start_term=leader.start_term,
    )


def _create_leader_env(
    node_id: str,
    store: ReplicatedStore,
    status: RaftStatusView,
    issuer: Issuer,
    image_verifier: RegistryImageVerifier,
    clock: Clock,
    load: LoadMonitor,
    tunnels: Tunnels,
) -> LeaderEnv:
    return LeaderEnv(
        node_id=node_id,
        store=store,
        clock=clock,
        load=load,
        members=status,
        statuses=status,
        issuer=issuer,
        metrics_provider=HttpMetricsProvider(),
        connect_acme=connect_acme,
        unreachable_managers=status.unreachable_managers,
        is_host_up=is_host_up,
        keep_verifier_ready=image_verifier.keep_ready,
        open_stream=tunnels.open,
    )


def _create_app(
    cluster_env: AppEnv,
    manager_env: ManagerEnv,
    client: ManagerClient,
    tunnels: Tunnels,
    access: ManagerAccess,
    load: LoadMonitor,
) -> FastAPI:
    forwarders = [
        Middleware(TunnelForwarder, tunnels, cluster_env.store.view, access.control),
        Middleware(CutOffExplainer, manager_env),
        *list_leader_middleware(manager_env.leadership, client, manager_env.store, load),
    ]
    app = create_manager_app(cluster_env, access.control, forwarders)
    app.state.enforcer = access.enforcer
    app.state.audit = access.recorder
    app.state.manager_client = client
    app.state.open_stream = tunnels.open
    app.state.manager_env = manager_env
    app.state.events_env = EventsEnv(
        manager_env.store, manager_env.leadership.read_barrier, tunnels.open, manager_env.clock
    )
    return app
