"""The manager's wiring: chooses the adapters and connects the components."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from datetime import UTC, datetime
from functools import partial

from fastapi import FastAPI
from fastapi.middleware import Middleware

from manager.access.feed import AccessFeed
from manager.access.oidc.id_token_verifier import create_verifier
from manager.access.source import ManagerAccess
from manager.adapters import ManagerAdapters
from manager.api_port.ports import ApiPorts
from manager.app import AppEnv, create_manager_app
from manager.autoscale.loop import AutoscaleLoop
from manager.ca.external_issuer import CfsslIssuer
from manager.ca.issuer import Issuer
from manager.ca.local_issuer import LocalIssuer
from manager.clock import epoch_file
from manager.clock.keeper import TimeKeeper
from manager.data.operations.loop import OperationLoop
from manager.dispatcher.agent_sessions import AgentSessions
from manager.features import AllFeaturesEnv, start_term
from manager.gateway.acme_client import AcmeClient
from manager.gateway.dns01.process import send_txt_request
from manager.health.core.reports import HealthReports
from manager.images.tracker import ImageTracker
from manager.images.warnings import has_local_image, list_image_warnings
from manager.lifecycle.components import ManagerComponents
from manager.lifecycle.process import ReadyNotice, run_process
from manager.logs.broker import LogBroker
from manager.logs.leader_logs import LeaderLogs
from manager.loops.term import CurrentTerm
from manager.monitoring.alerts.loop import RunChecks
from manager.monitoring.events.node_source import EventsEnv
from manager.monitoring.history.files import HistoryFiles
from manager.monitoring.history.loop import HistoryLoop
from manager.monitoring.overview.inspect import scan_cluster
from manager.outbound.http_metrics_provider import HttpMetricsProvider
from manager.raft.storage.keys import Keys
from manager.raft_wiring import ManagerCore, create_core
from manager.relay.partition import PartitionExplainer
from manager.reporting.stats_store import StatsStore
from manager.reporting.traffic_verdicts import TrafficVerdicts
from manager.rollouts.collector import RolloutCollector
from manager.routing.env import ManagerEnv
from manager.rpc_wiring import add_rpc_methods
from manager.runs.loop import OneOffLoop
from manager.secrets.feature import SecretClients
from manager.secrets.sources import create_source_clients
from manager.server.app import list_leader_middleware
from manager.server.instrumented import InstrumentedProposer
from manager.server.membership_client import MembershipClient
from manager.server.metrics import read_disk_gauges
from manager.server.unlock_key_client import announce_unlock_key
from manager.startup.autolock import AutolockWatcher
from manager.startup.bootstrap import BootstrapResult, bootstrap
from manager.startup.options import InitConfig, ManagerOptions
from manager.state.directory import HISTORY_DIRECTORY, StateDirectory
from manager.state.objects.node import Node
from manager.state.replicated_store import ReplicatedStore
from manager.swarm.backup_file import AesGcmBackupCodec
from manager.tasks.index_cache import TaskIndexCache
from manager.trust.image_verifier import RegistryImageVerifier
from manager.tunnel.forwarder import TunnelForwarder
from manager.tunnel.rpc import order_dial
from manager.tunnel.tunnels import Tunnels
from manager.unlock.auto_unlock import AutoUnlock, UnlockKeyCipher
from manager.unlock.command import CommandCipher
from manager.unlock.transit import TransitCipher
from manager.wireguard.loop import WireGuardLoop
from skep.api.access.control import AccessControl
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.audit.files import DIRECTORY_NAME
from skep.api.types.monitoring.overview import Finding
from skep.process.clock import Clock, read_datetime
from skep.process.malloc import limit_malloc_arenas
from skep.registry import config_file

# With an older schema, the leader may be of a release that refuses to exchange the history.
_HISTORY_SCHEMA = 4


async def run(
    options: ManagerOptions,
    init_config: InitConfig,
    on_ready: Callable[[ReadyNotice], None],
    stop: asyncio.Event,
    access: AccessControl | None = None,
    on_unlock_attempt: Callable[[str], None] = lambda _: None,
) -> None:
    """Run a manager with the real adapters until `stop` is set. See `run_process` for errors.

    access: if given, is used instead of enforcing the cluster's access policy.
    """
    limit_malloc_arenas()
    adapters = ManagerAdapters()
    clock = adapters.clock
    state = StateDirectory(
        options.state_dir, Keys(options.state_dir, clock.now_s), adapters.log_files
    )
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
            open_manager=partial(open_manager, state, adapters, manager_access, auto_unlock),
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


async def open_manager(
    state: StateDirectory,
    adapters: ManagerAdapters,
    access: ManagerAccess,
    auto_unlock: AutoUnlock | None,
    options: ManagerOptions,
    init_config: InitConfig,
) -> ManagerComponents:
    """Create or open the state, and connect the components. Errors: those of `bootstrap`."""
    issuer = LocalIssuer(partial(read_datetime, adapters.clock))
    bootstrapped = await bootstrap(
        state, options, init_config, issuer, adapters.prepare_channels, adapters.clock
    )
    try:
        credentials = await state.credentials()
        core = create_core(state, options, bootstrapped, credentials, adapters, auto_unlock, issuer)
        issuer = LocalIssuer(partial(_read_signing_time, core.store))
        return _wire(core, state, bootstrapped, issuer, access, auto_unlock)
    except BaseException:
        await bootstrapped.log.storage.close()
        raise


def _read_signing_time(store: ReplicatedStore) -> datetime:
    return datetime.fromtimestamp(store.clock.read_signing_time_ns(store.view()) / 1e9, UTC)


def _wire(
    core: ManagerCore,
    state: StateDirectory,
    bootstrapped: BootstrapResult,
    issuer: Issuer,
    access: ManagerAccess,
    auto_unlock: AutoUnlock | None,
) -> ManagerComponents:
    options, consensus, open_channel = core.options, core.consensus, core.open_channel
    access.source.store = core.store
    autolock = AutolockWatcher(
        state.keys,
        core.store,
        consensus,
        core.clock,
        auto_unlock,
        partial(announce_unlock_key, core.status, core.node_id, open_channel),
    )
    image_verifier = RegistryImageVerifier(
        options.registry_config or options.socket.with_name(config_file.FILE_NAME),
        options.socket.with_name("sigstore"),
        core.clock,
    )
    tunnels = Tunnels(
        options.advertise, partial(order_dial, lambda: consensus.leader_address, open_channel)
    )
    manager_env, indexes = _create_manager_env(core), TaskIndexCache()

    async def run_checks() -> tuple[list[Finding], float]:
        return await scan_cluster(env, manager_env, access.recorder.list_problems(), indexes)

    features = _create_features_env(core, issuer, image_verifier, tunnels, run_checks, access)
    env = _create_app_env(core, features.current, issuer, autolock, image_verifier)
    app = _create_app(core, env, manager_env, tunnels, access)
    app.state.is_node_running = partial(_is_node_running, features.current)
    app.state.task_index_cache = indexes
    return ManagerComponents(
        options=options,
        state=state,
        bootstrap=bootstrapped,
        clock=core.adapters.clock,
        supervisor=core.supervisor,
        load=core.load,
        storage=core.storage,
        consensus=consensus,
        proposer=InstrumentedProposer(consensus, core.metrics.observe_proposal),
        store=core.store,
        status=core.status,
        tls=core.tls,
        autolock=autolock,
        auto_unlock=auto_unlock,
        client=core.client,
        image_verifier=image_verifier,
        membership_client=MembershipClient(open_channel),
        open_channel=open_channel,
        app=app,
        enforcer=access.enforcer,
        serve_grpc=core.adapters.serve_grpc,
        add_rpc_methods=partial(
            add_rpc_methods, core=core, env=env, features=features, app=app, tunnels=tunnels
        ),
        start_term=partial(start_term, features),
        keep_history=_create_history_loop(core, state).run,
        time_keeper=_create_time_keeper(core),
    )


def _create_time_keeper(core: ManagerCore) -> TimeKeeper:
    file = epoch_file.EpochFile(core.options.socket.with_name(epoch_file.FILE_NAME), core.node_id)
    return TimeKeeper(core.node_id, core.store, core.consensus, core.status, file)


def _create_history_loop(core: ManagerCore, state: StateDirectory) -> HistoryLoop:
    def get_leader() -> str:
        if core.consensus.is_leader or core.store.view().schema < _HISTORY_SCHEMA:
            return ""
        return core.consensus.leader_address or ""

    files = HistoryFiles(state.directory / HISTORY_DIRECTORY)
    return HistoryLoop(core.history, files, core.clock, get_leader, core.client.exchange_history)


async def _is_node_running(current: CurrentTerm, node: Node) -> bool:
    """Return whether a down node's machine is known to run; False on a follower."""
    return current.term is not None and await current.term.get(AgentSessions).is_still_running(node)


def _create_features_env(
    core: ManagerCore,
    issuer: Issuer,
    image_verifier: RegistryImageVerifier,
    tunnels: Tunnels,
    run_checks: RunChecks,
    access: ManagerAccess,
) -> AllFeaturesEnv:
    return AllFeaturesEnv(
        current=CurrentTerm(),
        read_barrier=core.consensus.read_barrier,
        get_leader=core.status.leader,
        create_secret_clients=create_source_clients,
        node_id=core.node_id,
        store=core.store,
        clock=core.clock,
        load=core.load,
        members=core.status,
        statuses=core.status,
        issuer=issuer,
        metrics_provider=HttpMetricsProvider(),
        connect_acme=AcmeClient,
        send_txt_request=send_txt_request,
        unreachable_managers=core.status.unreachable_managers,
        is_host_up=core.adapters.is_host_up,
        keep_verifier_ready=image_verifier.keep_ready,
        backups=AesGcmBackupCodec(),
        open_stream=tunnels.open,
        history=core.history,
        run_checks=run_checks,
        record_removal=access.recorder.record_removal,
    )


def _create_app_env(
    core: ManagerCore,
    current: CurrentTerm,
    issuer: Issuer,
    autolock: AutolockWatcher,
    image_verifier: RegistryImageVerifier,
) -> AppEnv:
    return AppEnv(
        node_id=core.node_id,
        store=core.store,
        rights=UNRESTRICTED,
        members=core.status,
        issuer=issuer,
        external_issuer=CfsslIssuer(lambda: core.tls.credentials),
        logs=LeaderLogs(
            current.create_finder(LogBroker),
            lambda: core.consensus.leader_address,
            core.open_channel,
        ),
        autolock=autolock,
        id_tokens=create_verifier(core.clock),
        open_image_verifier=image_verifier.open,
        list_image_warnings=partial(list_image_warnings, current.create_finder(ImageTracker)),
        has_local_image=partial(has_local_image, current.create_finder(ImageTracker)),
        health=current.create_finder(HealthReports),
        operation_loop=current.create_finder(OperationLoop),
        image_tracker=current.create_finder(ImageTracker),
        rollout_collector=current.create_finder(RolloutCollector),
        stats=current.create_finder(StatsStore),
        traffic_verdicts=current.create_finder(TrafficVerdicts),
        observe_wireguard=current.create_getter(lambda term: term.get(WireGuardLoop).observe()),
        access_feed=current.create_finder(AccessFeed),
        api_ports=current.create_finder(ApiPorts),
        secret_clients=current.create_getter(lambda term: term.get(SecretClients).by_source),
        renew_one_off=current.create_getter(lambda term: term.get(OneOffLoop).renew),
        scaling_evaluations=current.create_getter(lambda term: term.get(AutoscaleLoop).evaluations),
    )


def _create_manager_env(core: ManagerCore) -> ManagerEnv:
    return ManagerEnv(
        leadership=core.consensus,
        members=core.status,
        statuses=core.status,
        store=core.store,
        backups=AesGcmBackupCodec(),
        metrics=core.metrics,
        clock=core.clock,
        read_disk_gauges=partial(read_disk_gauges, core.options.state_dir),
        list_loop_failures=core.supervisor.list_failures,
    )


def _create_app(
    core: ManagerCore, env: AppEnv, manager_env: ManagerEnv, tunnels: Tunnels, access: ManagerAccess
) -> FastAPI:
    forwarders = [
        Middleware(TunnelForwarder, tunnels, core.store.view, access.control),
        Middleware(PartitionExplainer, manager_env),
        *list_leader_middleware(core.consensus, core.client, core.store, core.load),
    ]
    app = create_manager_app(env, access.control, forwarders)
    app.state.enforcer = access.enforcer
    app.state.audit = access.recorder
    app.state.manager_client = core.client
    app.state.open_stream = tunnels.open
    app.state.manager_env = manager_env
    app.state.events_env = EventsEnv(
        core.store, core.consensus.read_barrier, tunnels.open, core.clock
    )
    return app
