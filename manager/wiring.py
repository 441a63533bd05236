"""The manager's root: chooses adapters, connects the parts, and runs them."""

from __future__ import annotations

import asyncio
import random
import time
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack, suppress
from functools import partial
from secrets import token_bytes

import grpc.aio
import structlog
from msgspec import Struct
from starlette.types import ASGIApp

from api.addresses import local_address
from api.errors import Conflict, SkepError
from api.http.listeners import Access, listen
from manager.adapters.backup_file import BackupFiles
from manager.adapters.external_issuer import CfsslIssuer
from manager.adapters.host_probe import is_host_up
from manager.adapters.http_metrics_provider import HttpMetricsProvider
from manager.adapters.instrumented import InstrumentedProposer, InstrumentedStorage
from manager.adapters.issuer import LocalIssuer
from manager.adapters.keys import Keys
from manager.adapters.leader_ca import GrpcLeaderCA
from manager.adapters.leader_logs import LeaderLogs
from manager.adapters.manager_client import ManagerClient
from manager.adapters.membership_client import MembershipClient
from manager.adapters.prometheus import PrometheusMetrics
from manager.adapters.raft_transport import GrpcRaftTransport
from manager.cluster.env import ClusterEnv
from manager.cluster.manager_env import ManagerEnv
from manager.consensus.consensus import Consensus
from manager.core.network_keys import SECRET_BYTES
from manager.core.rollout.results import CheckResultCache
from manager.core.store.tables import CLUSTERS
from manager.core.store.watch import WatchFilter
from manager.gateway.acme_session import connect_acme
from manager.gateway.certificate_loop import CertificateLoop
from manager.gateway.core.monitor import RolloutMonitor
from manager.gateway.core.reports import GatewayReports
from manager.leader.run_loops import Term, run_leader_loops
from manager.leader.service_loops import create_service_loops
from manager.loops.agent_sessions import AgentSessions
from manager.loops.dispatch import DispatchLoop
from manager.loops.log_broker import LogBroker
from manager.loops.network_keys import NetworkKeyLoop
from manager.loops.overlays import OverlayLoop
from manager.loops.raise_schema import SchemaLoop
from manager.loops.roles import RoleLoop
from manager.loops.rotate_ca import RootRotationLoop
from manager.ports.issuer import Issuer
from manager.routes import (
    cluster,
    gateway,
    health,
    logs,
    networks,
    nodes,
    rollouts,
    secrets_and_configs,
    services,
    swarm,
    tasks,
    traefik,
)
from manager.routes.app import ManagerHttpApi
from manager.routes.local_call import serve_forwarded, serve_own
from manager.rpc.ca import CAService
from manager.rpc.control import ManagerControlService
from manager.rpc.dispatcher import DispatcherService
from manager.rpc.logs import LogsService
from manager.rpc.membership import MembershipService
from manager.rpc.overlay import OverlayRpcService
from manager.rpc.raft import RaftService
from manager.server.listeners import (
    GrpcServices,
    SwitchableApp,
    listen_on_health_port,
    listen_on_socket,
    serve_grpc,
    serve_http,
)
from manager.server.metrics import collect_gauges
from manager.server.raft_status import RaftStatusView
from manager.server.tls_identity import TlsState
from manager.standalone.api import DockerApiApp, HealthOnlyApp, bootstrap_app
from manager.standalone.bootstrap import choose_start_mode, load_init_config
from manager.standalone.removal import schedule_rejoin
from manager.standalone.run import run_standalone_tasks
from manager.standalone.unlock import unlock_by_file
from manager.startup.autolock import AutolockWatcher, Unlocker
from manager.startup.bootstrap import BootstrapResult, bootstrap
from manager.startup.gc_tuning import tuned_gc
from manager.startup.join import join_cluster
from manager.startup.options import InitConfig, ManagerOptions
from manager.startup.state_directory import StateDirectory
from manager.store.log_retention import watch_raft_config
from manager.store.replicated_store import ReplicatedStore
from pki.channels import Credentials
from process.clock import Clock, SystemClock
from process.malloc import share_heaps
from process.tasks import wait_first

log = structlog.get_logger(__name__)

_ROUTES = (
    cluster,
    secrets_and_configs,
    gateway,
    health,
    logs,
    networks,
    nodes,
    traefik,
    rollouts,
    services,
    swarm,
    tasks,
)
_HAND_OVER_LIMIT_S = 1.5
# How long a removed manager keeps running. This is enough for its node to stop it after a demotion,
# and for the answer to a leave request.
_LAST_ANSWERS_S = 10.0
# Without an agent it would join again once it is restarted: whoever removed it for good has so long
# to end it.
_BEFORE_RETURN_S = 60.0


class RemovedFromCluster(Conflict):
    """The cluster removed this manager; its log will never be accepted again."""

    def __init__(self) -> None:
        super().__init__(
            "this manager was removed from the cluster: it cannot return with its present "
            "state; demote its node and promote it again, or let the node leave the swarm and join"
        )


class Ready(Struct, frozen=True):
    """The announcement once the socket serves."""

    node_id: str
    is_locked: bool


Announce = Callable[[Ready], None]
Show = Callable[[ASGIApp], Awaitable[None]]


async def run(
    options: ManagerOptions, orders: InitConfig, announce: Announce, stop: asyncio.Event
) -> None:
    """Run a manager until `stop` is set; call `announce` once its socket serves.

    Errors:  SkepError if it cannot start, after removing everything it created; LogFailed and
             others if it cannot continue; RemovedFromCluster.
    """
    share_heaps()
    clock = SystemClock()
    state = StateDirectory(options.state_dir, Keys(options.state_dir, clock.now_s))
    lock = Unlocker(state.keys)
    switch = SwitchableApp(bootstrap_app() if options.health else lock.app)
    async with AsyncExitStack() as stack:
        stack.callback(state.unmake)
        if options.health:
            health_server = serve_http(HealthOnlyApp(switch), listen_on_health_port(options.health))
            await stack.enter_async_context(health_server)
        if options.peers:
            begun = await wait_first(_begin_alone(options, state, clock), _stopped(stop))
            if begun is None:
                return
            options, orders = begun
        is_locked = await state.is_locked()

        async def serve(node_id: str) -> None:
            state.keep()
            await stack.enter_async_context(serve_http(switch, listen_on_socket(options.socket)))
            if options.hosts:
                front = DockerApiApp(switch, lambda: switch.app is lock.app)
                listeners = listen(options.hosts, Access(tls=options.tls))
                await stack.enter_async_context(serve_http(front, listeners))
            announce(Ready(node_id, is_locked))

        if is_locked:
            switch.app = lock.app
            await serve((await state.identity()).node_id)
            await wait_first(_unlocked(lock, options, clock), stop.wait())
            if stop.is_set():
                return
        manager = await _open(state, options, orders, clock)

        async def show(app: ASGIApp) -> None:
            switch.app = app
            if not is_locked:
                await serve(manager.identity.node_id)

        with tuned_gc(manager.changes):
            await manager.run(show, stop)


async def _begin_alone(
    options: ManagerOptions, state: StateDirectory, clock: Clock
) -> tuple[ManagerOptions, InitConfig] | None:
    chosen = await choose_start_mode(options, state, clock)
    return chosen, await load_init_config(options) if chosen.init else InitConfig()


async def _stopped(stop: asyncio.Event) -> None:
    await stop.wait()


async def _unlocked(lock: Unlocker, options: ManagerOptions, clock: Clock) -> bool:
    """Wait until a client's request, or the key in a file, opens the keys."""
    if options.unlock_key_file is not None:
        await wait_first(
            lock.opened.wait(), unlock_by_file(options.unlock_key_file, lock.unlock, clock)
        )
    return await lock.opened.wait()


async def _open(
    state: StateDirectory, options: ManagerOptions, orders: InitConfig, clock: Clock
) -> Manager:
    issuer = LocalIssuer()
    beginning = await bootstrap(state, options, orders, issuer, clock)
    try:
        return Manager(state, options, beginning, await state.credentials(), issuer, clock)
    except BaseException:
        await beginning.log.log.close()
        raise


class Manager:
    """One manager with an open state. The constructor creates all parts; `run` starts them."""

    def __init__(
        self,
        state: StateDirectory,
        options: ManagerOptions,
        beginning: BootstrapResult,
        credentials: Credentials,
        issuer: Issuer,
        clock: Clock,
    ) -> None:
        self.identity = beginning.identity
        self._options = options
        self._beginning = beginning
        self._state = state
        self._clock = clock
        self._store = ReplicatedStore(time.time_ns)
        self._metrics = PrometheusMetrics(lambda: collect_gauges(self._consensus, self._store))
        self._client = ManagerClient(self._open_channel)
        self._standing = TlsState(
            self.identity, credentials, state, self._store, self._client.reset
        )
        self._log = InstrumentedStorage(beginning.log.log, self._metrics.observe_write)
        self._consensus = Consensus(
            local_member=beginning.log.local_member,
            log=self._log,
            stored=beginning.log.stored,
            transport=GrpcRaftTransport(
                beginning.log.stored.raft_id, options.advertise, self._open_channel
            ),
            machine=self._store,
            clock=clock,
            random_below=random.SystemRandom().randrange,
        )
        self._lock = AutolockWatcher(state.keys, self._store, self._consensus, clock)
        self._view = RaftStatusView(self.identity.node_id, self._consensus, self._client)
        self._sessions: AgentSessions | None = None
        self._dispatch: DispatchLoop | None = None
        self._broker: LogBroker | None = None
        self._overlays: OverlayLoop | None = None
        self._keys: NetworkKeyLoop | None = None
        self._monitor: RolloutMonitor | None = None
        self._env = ClusterEnv(
            node_id=self.identity.node_id,
            store=self._store,
            members=self._view,
            issuer=issuer,
            external_issuer=CfsslIssuer(lambda: self._standing.credentials),
            logs=LeaderLogs(
                lambda: self._broker, lambda: self._consensus.leader_address, self._open_channel
            ),
            on_unlock_key_shown=self._lock.note_shown,
            rollout_monitor=lambda: self._monitor,
        )
        self.app = self._make_app()

    def changes(self) -> int:
        """Return the number of objects changed since the start."""
        return self._store.changes

    async def run(self, show: Show, stop: asyncio.Event) -> None:
        """Participate until `stop` is set; pass the application to `show` once it can serve."""
        try:
            async with asyncio.TaskGroup() as group:
                running = [group.create_task(self._consensus.run())]
                await self._consensus.wait_started()
                proposer = InstrumentedProposer(self._consensus, self._metrics.observe_proposal)
                running += [
                    group.create_task(self._store.run(proposer)),
                    group.create_task(self._standing.run()),
                    group.create_task(self._lock.run()),
                    group.create_task(watch_raft_config(self._store, self._consensus)),
                    group.create_task(run_leader_loops(self._view, self._begin_term, self._clock)),
                    group.create_task(self._end_if_removed()),
                ]
                async with serve_grpc(self._services(), self._options.listen, self._standing):
                    await wait_first(self._enter(), _stopped(stop))
                    if not stop.is_set():
                        await show(self.app)
                        if self._options.peers:
                            running.append(group.create_task(self._stand_in()))
                    await stop.wait()
                    await self._hand_over()
                for task in running:
                    task.cancel()
        finally:
            await self._client.reset()
            await self._log.close()

    async def _end_if_removed(self) -> None:
        await self._consensus.removed.wait()
        may_return = self._options.peers and await schedule_rejoin(self._options, self._state)
        await self._clock.sleep(_BEFORE_RETURN_S if may_return else _LAST_ANSWERS_S)
        raise RemovedFromCluster

    async def _enter(self) -> None:
        """Wait until this manager is a member of the cluster and knows it."""
        if self._beginning.log.is_joining:
            await join_cluster(
                MembershipClient(self._open_channel),
                self._options.join,
                self._beginning.log.stored.raft_id,
                self._beginning.log.local_member,
                self._clock,
            )
        if self._beginning.first_change is not None:
            await self._view.wait_elected()
            await self._store.update(self._beginning.first_change)
        # Without an agent, a restarted manager also has addresses to join, and must serve without a
        # quorum.
        is_new = self._beginning.log.is_joining or not self._options.peers
        if self._options.init or (self._options.join and is_new):
            await self._until_known()

    async def _stand_in(self) -> None:
        await run_standalone_tasks(
            self._options,
            self.identity.node_id,
            self._state,
            self._open_channel,
            partial(serve_own, self.app),
            self._clock,
        )

    async def _until_known(self) -> None:
        with self._store.watch(WatchFilter(CLUSTERS)) as changes:
            while not len(self._store.view().clusters):
                await anext(changes)

    async def _hand_over(self) -> None:
        """Transfer leadership to another manager, if possible, before stopping."""
        if not self._consensus.is_leader:
            return
        with suppress(SkepError, TimeoutError):
            async with asyncio.timeout(_HAND_OVER_LIMIT_S):
                await self._consensus.membership.transfer_leadership()

    def _begin_term(self) -> Term:
        """Create the objects of one term of leadership."""
        node_id = self.identity.node_id
        self._sessions = sessions = AgentSessions(
            node_id, self._store, self._clock, self._view.silent_managers, is_host_up
        )
        roles = RoleLoop(node_id, self._store, self._view)
        rotation = RootRotationLoop(self._store, self._env.issuer)
        schema = SchemaLoop(self._store, self._view, self._view, self._clock)
        self._keys = keys = NetworkKeyLoop(
            self._store, self._clock, self._store.now_ns, partial(token_bytes, SECRET_BYTES)
        )
        self._dispatch = dispatch = DispatchLoop(self._store, self._clock, sessions)
        self._broker = broker = LogBroker(self._store, self._clock, sessions)
        self._overlays = overlays = OverlayLoop(self._store, self._clock, sessions)
        self._monitor = RolloutMonitor(GatewayReports(), sessions.connections, CheckResultCache())
        certificates = CertificateLoop(
            self._store,
            self._clock,
            self._store.now_ns,
            connect_acme,
            overlays.wait_confirmed,
        )

        def close() -> None:
            self._monitor = None
            self._sessions = self._dispatch = self._broker = self._overlays = self._keys = None
            broker.close()
            sessions.close()

        loops = {
            "sessions": sessions.run,
            "roles": roles.run,
            "rotation": rotation.run,
            "schema": schema.run,
            "dispatch": dispatch.run,
            "logs": broker.run,
            "overlays": overlays.run,
            "network keys": keys.run,
            "certificates": certificates.run,
            **create_service_loops(
                self._store,
                self._clock,
                self._store.now_ns,
                HttpMetricsProvider(),
                self._monitor,
            ),
        }
        return Term(loops, close)

    def _make_app(self) -> ManagerHttpApi:
        app = ManagerHttpApi(self._consensus, self._client, self._store)
        app.state.cluster_env = self._env
        app.state.manager_env = ManagerEnv(
            leadership=self._consensus,
            members=self._view,
            statuses=self._view,
            store=self._store,
            backups=BackupFiles(),
            metrics=self._metrics,
            clock=self._clock,
        )
        for routes in _ROUTES:
            app.include_router(routes.router)
        app.prepare()
        return app

    def _services(self) -> GrpcServices:
        return GrpcServices(
            raft=RaftService(self._consensus.inbound),
            membership=MembershipService(
                self._consensus.membership, lambda: self._store.view().schema
            ),
            control=ManagerControlService(
                partial(serve_forwarded, self.app), self._view.local_status
            ),
            dispatcher=DispatcherService(
                lambda: self._sessions, lambda: self._dispatch, self._view.leader
            ),
            overlays=OverlayRpcService(
                lambda: self._overlays,
                lambda: self._keys,
                lambda: self._monitor.reports if self._monitor else None,
                self._store,
                self._clock,
            ),
            authority=CAService(
                self._env, self._consensus, GrpcLeaderCA(lambda: self._standing.credentials)
            ),
            logs=LogsService(lambda: self._broker),
        )

    def _open_channel(self, address: str) -> grpc.aio.Channel:
        is_own = address == self._options.advertise
        return self._standing.open_channel(
            local_address(self._options.listen) if is_own else address
        )
