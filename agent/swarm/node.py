"""A swarm node: its certificate, its session, and its manager if it has one.

The certificate defines the role: a manager runs while the certificate has the manager role. When
a session message announces a different role, the node requests a new certificate.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import partial
from typing import Any, assert_never

import msgspec
import structlog

from agent.access.replica import AccessSync
from agent.api_port.port import ApiPort
from agent.core.addresses import split_host_port
from agent.core.manager_link import ManagerPeers
from agent.core.node_state import KnownManager, SavedNodeState
from agent.core.swarm_status import ManagerPhase, SwarmStatus
from agent.health.diagnosis import DiagnosisEnv, diagnose
from agent.health.monitor import HealthMonitor
from agent.overlay.sync import OverlaySync
from agent.ports.certificates import Certificates
from agent.ports.dispatcher import (
    DispatcherClient,
    DispatcherClientFactory,
    Relays,
    SessionMessage,
    SessionRequest,
)
from agent.ports.manager import ManagerArguments, ManagerLauncher
from agent.ports.node_file import NodeFile
from agent.stats.sampler import UsageSampler
from agent.stats.traffic_sampler import TrafficSampler
from agent.swarm.bootstrap import CreateSwarm, JoinSwarm, ResumeSwarm, StartMode
from agent.swarm.relay_fallback import RelayFallback
from agent.swarm.role import RoleReconciler, StartupFuture
from agent.swarm.session import ManagerSession, RemovedFromSwarm, SessionEnv
from agent.swarm.supervisor import Supervisor
from agent.swarm.write_retrier import WriteRetrier
from agent.tasks.worker import TaskWorker
from agent.tunnel.dialer import TunnelDialer
from agent.wireguard.sync import WireGuardSync
from skep.api.addresses import local_address
from skep.api.errors import Internal, SkepError, Unavailable
from skep.api.types.cluster_networks import HostNetworks
from skep.api.types.node_health import NodeProblem
from skep.api.types.nodes import NodeDescription, NodeRole
from skep.pki.channels import Credentials
from skep.process.backoff import Backoff, RandomSource
from skep.process.clock import Clock
from skep.process.notifier import Notifier
from skep.process.tasks import first_error

log = structlog.get_logger(__name__)

_EVENTS_RETRY_S = 1.0
# How long requests wait for the local manager after a daemon start or a change of role.
_STATUS_TIMEOUT_S = 20.0
_JOIN_BACKOFF = Backoff(initial_s=0.5, max_s=30.0)


@dataclass(frozen=True, slots=True)
class NodeEnv:
    """The dependencies of a node.

    follow_events: republishes the local manager's events.
    set_address_ranges: called with the swarm's address pools, the node subnets and this node's IP.
    serve_tunnel:  opens a tunnel to the manager at an address, and serves it until it ends.
    set_trust_policy: applies the policy, and returns whether it could also be stored.
    """

    file: NodeFile
    certificates: Certificates
    launcher: ManagerLauncher
    dispatchers: DispatcherClientFactory
    relays: Relays
    clock: Clock
    random: RandomSource
    describe: Callable[[], Awaitable[NodeDescription]]
    host_networks: Callable[[], Awaitable[HostNetworks]]
    track_mtu: Callable[[], Coroutine[Any, Any, None]]
    set_cluster_mtu: Callable[[int], None]
    set_address_ranges: Callable[[Sequence[str], Sequence[str], str], None]
    worker: TaskWorker
    follow_events: Callable[[], Awaitable[None]]
    serve_tunnel: Callable[[str, Credentials], Awaitable[None]]
    overlays: OverlaySync
    wireguard: WireGuardSync
    usage: UsageSampler
    traffic: TrafficSampler
    health: HealthMonitor
    watch_disks: Callable[[], Coroutine[Any, Any, None]]
    recover_hooks: Callable[[], Coroutine[Any, Any, None]]
    access: AccessSync
    api_port: ApiPort
    report_volumes: Callable[[DispatcherClient], Coroutine[Any, Any, None]]
    serve_images: Callable[[], Coroutine[Any, Any, None]]
    collect_images: Callable[[], Coroutine[Any, Any, None]]
    report_images: Callable[[DispatcherClient, str], Coroutine[Any, Any, None]]
    set_trust_policy: Callable[[bytes], Awaitable[bool]]
    set_compatibility_level: Callable[[str], Awaitable[None]]


class SwarmNode:
    """Runs a swarm member's certificate renewal, session, task worker and local manager."""

    def __init__(self, env: NodeEnv, state: SavedNodeState) -> None:
        self._env = env
        self.state = state
        self._changed = Notifier()
        self._supervisor = Supervisor(env.launcher, env.clock, env.random, self._changed.notify)
        self._relay_fallback = RelayFallback(env.relays, env.clock)
        env.health.add_problem_source("the link to the leader", self._relay_fallback.list_problems)
        self._tunnels = TunnelDialer(self._serve_tunnel)
        self._task: asyncio.Task[None] | None = None
        self._session: ManagerSession | None = None
        self._has_session = False
        self._membership_error = ""
        self._fatal_error = ""
        self._session_error = ""
        self._is_refused = False
        self._status_deadline_s = 0.0
        self._announced_role: NodeRole | None = None
        self._announced_managers = state.managers
        self._managers_lock = asyncio.Lock()
        self._trust_policy = b""
        self._writes = WriteRetrier(env.clock)

    def start(self, mode: StartMode) -> None:
        """Start the node; `wait_ready` returns the outcome."""
        if isinstance(mode, ResumeSwarm):
            self._status_deadline_s = asyncio.get_running_loop().time() + _STATUS_TIMEOUT_S
        self._task = asyncio.create_task(self._run(mode), name="swarm.node")
        self._task.add_done_callback(self._on_task_done)

    async def pause(self) -> None:
        """Notify the managers that this agent is shutting down while its tasks keep running."""
        if self._session is not None:
            await self._session.pause()

    def check_description(self) -> None:
        """Notify the managers if a configuration reload has changed the node's description."""
        if self._session is not None:
            self._session.check_description()

    async def stop(self) -> None:
        """Stop the session and the manager, but keep their files."""
        if self._task is not None:
            self._task.cancel()
            await asyncio.wait({self._task})

    async def announce_leave(self) -> None:
        """Notify the managers that this node has left (best effort). Call it after `stop`."""
        if self._session is not None:
            await self._session.announce_leave(
                self.state.advertise if self.status.is_manager else ""
            )

    @property
    def status(self) -> SwarmStatus:
        """The node's swarm status."""
        return SwarmStatus(
            in_swarm=True,
            role=self._env.certificates.role,
            manager=self._supervisor.status.phase,
            has_session=self._has_session,
            is_expired=self._env.certificates.is_expired,
            error=self._supervisor.status.error or self._membership_error or self._fatal_error,
        )

    @property
    def error_message(self) -> str:
        """The error that keeps the node from opening a session or accepting tasks; "" if none."""
        if self._session_error and not self._has_session:
            return f"no session with a manager: {self._session_error}"
        return self._env.worker.error_message

    @property
    def overlays(self) -> OverlaySync:
        """The node's overlay networks."""
        return self._env.overlays

    @property
    def has_wireguard(self) -> bool:
        """Whether the node has set up WireGuard."""
        return self._env.wireguard.is_configured

    @property
    def health(self) -> HealthMonitor:
        """The node's health monitor."""
        return self._env.health

    @property
    def node_id(self) -> str:
        """The node's id; "" without a certificate."""
        return self._env.certificates.node_id

    @property
    def certificate_expiry_s(self) -> float:
        """The certificate's expiry in seconds since the epoch; 0 without one."""
        return self._env.certificates.expiry_s

    @property
    def data_path_address(self) -> str:
        """The address of this node's VXLAN tunnel endpoint."""
        return self.state.data_path or split_host_port(self.state.advertise, 0)[0]

    async def diagnose(self, *, should_probe_paths: bool) -> list[NodeProblem]:
        """Return the problems detected on this node, even if no manager is reachable."""
        is_disconnected = self._has_session and not self._env.overlays.is_connected
        env = DiagnosisEnv(
            health=self._env.health,
            clock=self._env.clock,
            address=self.data_path_address,
            manager_addresses=[
                manager.address
                for manager in self.state.managers
                if manager.node_id != self.node_id
            ],
            check_port=self._env.dispatchers.check_port,
            session_error=self._session_error if is_disconnected or not self._has_session else "",
            is_refused=self._is_refused,
        )
        problems = await diagnose(env, should_probe_paths=should_probe_paths)
        if env.is_refused:
            return problems
        reported_ids = [path.node_id for path in self._env.health.build_report().broken_paths]
        return [*problems, *self._env.wireguard.list_unreachable_peers(reported_ids)]

    def is_own_manager(self, address: str) -> bool:
        """Return whether an address belongs to this node's own manager."""
        own_addresses = self.state.advertise, local_address(self.state.listen)
        return self.status.is_manager and address in own_addresses

    async def wait_for_status(self) -> None:
        """Wait, with a timeout, for the node's status to settle after a restart or role change."""
        if deadline_s := self._status_deadline_s:
            with suppress(TimeoutError):
                async with asyncio.timeout_at(deadline_s):
                    await self._changed.wait_for(self._is_status_known)
            if self._status_deadline_s == deadline_s:
                self._status_deadline_s = 0.0

    async def wait_for_networks(self) -> bool:
        """Wait until the node can attach containers; return False if an operator must intervene."""
        await self._changed.wait_for(lambda: self._has_session or self._needs_operator())
        if self._has_session:
            await self._env.overlays.wait_until_connected()
        return self._has_session

    async def wait_ready(self) -> None:
        """Wait until the node has a session and its manager, if any, is serving or locked.

        Errors:  the error that stopped the node before it became ready.
        """
        await self._changed.wait_for(self._is_ready_or_stopped)
        if self._task is not None and self._task.done():
            await self._task

    @property
    def not_ready_reason(self) -> str:
        """The reason why `wait_ready` has not returned yet."""
        status = self.status
        if status.role is None:
            fallback = "the node has no certificate yet"
        elif status.is_manager and status.manager is not ManagerPhase.SERVING:
            fallback = (
                "the local manager does not serve yet; other managers must reach it at "
                + self.state.advertise
            )
        else:
            fallback = self.error_message or "no manager has responded yet"
        return status.error or fallback

    async def wait_until(self, condition: Callable[[SwarmStatus], bool]) -> None:
        """Wait until the node's status meets the condition."""
        await self._changed.wait_for(lambda: condition(self.status))

    async def on_unlocked(self, unlock_key: str) -> None:
        """Record that the manager accepted the unlock key, and decrypt the node's key with it."""
        await self._env.certificates.unlock(unlock_key)
        self._supervisor.on_unlocked()

    def _is_status_known(self) -> bool:
        status = self.status
        has_stopped = self._task is None or self._task.done()
        if not has_stopped and self._announced_role not in {None, status.role}:
            return False
        if has_stopped or self.state.pending is not None or status.error:
            return True
        if status.is_manager:
            return status.manager in {ManagerPhase.SERVING, ManagerPhase.LOCKED}
        return status.is_worker

    def _needs_operator(self) -> bool:
        return bool(self.status.error) or self.status.manager is ManagerPhase.LOCKED

    def _is_ready_or_stopped(self) -> bool:
        if self._task is None or self._task.done():
            return True
        phase = self._supervisor.status.phase
        if phase is ManagerPhase.LOCKED:
            return True
        is_manager_ready = phase is ManagerPhase.SERVING or not self.status.is_manager
        return self._has_session and is_manager_ready

    def _on_task_done(self, task: asyncio.Task[None]) -> None:
        error = None if task.cancelled() else task.exception()
        if error is not None:
            self._fatal_error = str(error)
            log.error("swarm.failed", error=self._fatal_error, exc_info=_get_exc_info(error))
        self._changed.notify()

    async def _run(self, mode: StartMode) -> None:
        try:
            if not isinstance(mode, CreateSwarm):
                await self._load_or_request_certificate(should_retry=isinstance(mode, ResumeSwarm))
            async with asyncio.TaskGroup() as group:
                await self._start_role(group, mode)
                group.create_task(self._env.track_mtu(), name="swarm.mtu")
                group.create_task(self._env.worker.run(), name="swarm.tasks")
                group.create_task(self._env.watch_disks(), name="swarm.disks")
                group.create_task(self._env.recover_hooks(), name="swarm.backup_hooks")
                group.create_task(self._env.overlays.run(), name="swarm.overlays")
                group.create_task(self._env.traffic.run(), name="swarm.traffic")
                group.create_task(self._env.health.repeat_checks(), name="swarm.health")
                group.create_task(self._tunnels.run(), name="swarm.tunnels")
                group.create_task(self._env.serve_images(), name="swarm.images")
                group.create_task(self._env.collect_images(), name="swarm.image_cleanup")
                group.create_task(self._run_session(), name="swarm.session")
                group.create_task(self._follow_events(), name="swarm.events")
                group.create_task(self._writes.run(), name="swarm.writes")
                group.create_task(
                    self._env.certificates.run_renewal(self._list_dial_addresses),
                    name="swarm.certificate",
                )
        except BaseExceptionGroup as errors:
            if (first := first_error(errors, SkepError)) is None:
                raise
            raise first from errors

    async def _load_or_request_certificate(self, *, should_retry: bool) -> None:
        """Load the node's certificate, or request one from the CA if a join is pending.

        With `should_retry`, the request is retried while no manager is reachable.
        """
        pending = self.state.pending
        await self._env.certificates.load()
        failures = 0
        while pending is not None and self._env.certificates.role is None:
            try:
                await self._env.certificates.join(
                    pending.remotes, pending.token, pending.availability
                )
            except Unavailable as error:
                if not should_retry:
                    raise
                failures += 1
                self._membership_error = error.message
                self._changed.notify()
                wait_s = _JOIN_BACKOFF.delay_s(failures, self._env.random())
                log.warning("swarm.join_failed", error=error.message, again_in_s=round(wait_s, 1))
                await self._env.clock.sleep(wait_s)
        self._membership_error = ""
        self._changed.notify()
        if pending is not None:
            await self._save(msgspec.structs.replace(self.state, pending=None))

    async def _start_role(self, group: asyncio.TaskGroup, mode: StartMode) -> None:
        """Start the role reconciler, which runs the manager.

        For a new cluster, wait until the manager has created it and written the node's certificate.
        """
        arguments = ManagerArguments(
            state_dir=self._env.file.directory,
            listen=self.state.listen,
            advertise=self.state.advertise,
        )
        reconciler = RoleReconciler(
            self._supervisor, self._env.certificates, self._env.file, self._list_join_addresses
        )
        match mode:
            case CreateSwarm(init_json=init_json):
                arguments = replace(arguments, init=init_json)
            case ResumeSwarm(force_new_cluster=True):
                arguments = replace(arguments, force_new_cluster=True)
            case JoinSwarm() | ResumeSwarm():
                group.create_task(reconciler.run(arguments), name="swarm.role")
                return
            case _:
                assert_never(mode)
        first_ready: StartupFuture = asyncio.get_running_loop().create_future()
        group.create_task(reconciler.run(arguments, first_ready), name="swarm.role")
        await first_ready
        await self._env.certificates.load()
        await self._save(self.state)

    async def _run_session(self) -> None:
        await self._env.overlays.restore()
        while self._env.certificates.credentials is None:
            await self._env.certificates.changed()
        peers = ManagerPeers().with_managers(
            (manager.node_id, manager.address) for manager in self.state.managers
        )
        self._session = ManagerSession(
            SessionEnv(
                dispatchers=self._env.dispatchers,
                clock=self._env.clock,
                random=self._env.random,
                credentials=self._get_credentials,
                credentials_changed=self._wait_for_new_credentials,
                build_request=self._build_session_request,
                on_message=self._on_session_message,
                on_session_lost=self._on_session_lost,
                session_loops=self._session_loops,
                send_heartbeat=self._send_heartbeat,
                before_heartbeat=self._schedule_samples,
                dial_address=self._resolve_dial_address,
                is_own_manager=self.is_own_manager,
                relay_fallback=self._relay_fallback,
            ),
            peers,
        )
        await self._session.run()

    def _session_loops(
        self, dispatcher: DispatcherClient, session_id: str
    ) -> list[Coroutine[Any, Any, None]]:
        subscriptions = self._tunnels.handle_tunnel_requests(
            dispatcher.listen_for_requests(session_id)
        )
        wireguard = self._env.wireguard
        return [
            *self._env.worker.session_loops(dispatcher, session_id),
            self._env.worker.log_publisher.run(dispatcher, session_id, subscriptions),
            *wireguard.hold_back(partial(self._env.overlays.session_loops, dispatcher, session_id)),
            wireguard.run(dispatcher, session_id, is_relayed=self._relay_fallback.is_active),
            self._env.usage.run(),
            self._env.health.run(dispatcher, session_id),
            self._env.report_volumes(dispatcher),
            self._env.report_images(dispatcher, session_id),
            self._env.access.run(dispatcher, session_id, self._writes.schedule),
            self._env.api_port.run_session(dispatcher, session_id),
        ]

    def _schedule_samples(self, delay_s: float) -> None:
        self._env.usage.schedule(delay_s)
        self._env.traffic.schedule(delay_s)

    async def _send_heartbeat(
        self, dispatcher: DispatcherClient, session_id: str, timeout_s: float
    ) -> float:
        connections, usage = self._env.overlays.connections, self._env.usage.take_report()
        traffic = self._env.traffic.buffer
        reports, sent_ns = traffic.list_reports(self._env.clock.now_s()), self._env.clock.now_ns()
        reply = await connections.send_heartbeat(dispatcher, session_id, timeout_s, usage, reports)
        traffic.confirm()
        traffic.task_period_s = reply.task_traffic_period_s
        offset = self._env.health.clock_offset
        offset.record(sent_ns, self._env.clock.now_ns(), reply.leader_time_ns)
        self._env.usage.period_s = reply.usage_period_s
        return reply.period_s

    async def _serve_tunnel(self, address: str) -> None:
        dial_address = self._resolve_dial_address(self._relay_fallback.resolve(address))
        await self._env.serve_tunnel(dial_address, self._get_credentials())

    async def _follow_events(self) -> None:
        while True:
            await self.wait_until(lambda status: status.manager is ManagerPhase.SERVING)
            try:
                await self._env.follow_events()
            except SkepError as error:
                log.debug("swarm.events_missed", reason=error.message)
            await self._env.clock.sleep(_EVENTS_RETRY_S)

    async def _build_session_request(self, previous_session_id: str) -> SessionRequest:
        host, _ = split_host_port(self.state.advertise, 0)
        return SessionRequest(
            description=msgspec.structs.replace(
                await self._env.describe(), TLSInfo=self._env.certificates.tls_info()
            ),
            previous_session_id=previous_session_id,
            address=host,
            manager_address=self.state.advertise,
            data_path_address=self.data_path_address,
            host_networks=await self._env.host_networks(),
        )

    async def _on_session_message(self, message: SessionMessage) -> None:
        # Enable access control first: the node must not count as joined before it enforces it.
        await self._env.access.set_enabled(is_enabled=message.has_access_policy)
        await self._writes.attempt(self._env.access.save)
        self._env.api_port.set_order(message.api_port)
        self._trust_policy = message.trust_policy
        await self._writes.attempt(self._set_trust_policy)
        await self._env.set_compatibility_level(message.compatibility_level)
        self._env.health.jitter_s = message.reconnect_window_s
        self._env.set_address_ranges(message.address_pools, message.node_blocks, self.state.local)
        self._env.overlays.heartbeat_s = message.heartbeat_s
        self._env.set_cluster_mtu(message.link_mtu)
        self._env.wireguard.set_enabled(is_enabled=message.has_wireguard)
        self._has_session = True
        self._is_refused = False
        self._membership_error = ""
        certificates = self._env.certificates
        if message.role not in {self._announced_role, certificates.role}:
            self._status_deadline_s = asyncio.get_running_loop().time() + _STATUS_TIMEOUT_S
        self._announced_role = message.role
        await certificates.update_roots(message.roots)
        await self._writes.attempt(certificates.save_roots)
        if message.renew_certificate or message.role is not certificates.role:
            certificates.request_renewal()
        managers = tuple(KnownManager(*manager) for manager in message.managers)
        if managers and managers != self._announced_managers:
            self._announced_managers = managers
            self._tunnels.prune_tunnels(dict(message.managers))
            await self._writes.attempt(self._save_managers)
        self._changed.notify()

    async def _set_trust_policy(self) -> bool:
        return await self._env.set_trust_policy(self._trust_policy)

    async def _save_managers(self) -> bool:
        async with self._managers_lock:
            if (managers := self._announced_managers) == self.state.managers:
                return True
            try:
                await self._save(msgspec.structs.replace(self.state, managers=managers))
            except Internal as error:
                log.warning("swarm.managers_not_saved", error=error.message)
                return False
            return True

    def _on_session_lost(self, error: SkepError) -> None:
        self._session_error = error.message
        self._is_refused = isinstance(error, RemovedFromSwarm)
        self._membership_error = error.message if self._is_refused else ""
        self._changed.notify()

    def _get_credentials(self) -> Credentials:
        credentials = self._env.certificates.credentials
        assert credentials is not None
        return credentials

    async def _wait_for_new_credentials(self, old_credentials: Credentials) -> None:
        while self._env.certificates.credentials in (old_credentials, None):
            await self._env.certificates.changed()

    def _list_manager_addresses(self) -> list[str]:
        if self._session is None:
            return [manager.address for manager in self.state.managers]
        peers = sorted(self._session.peers.entries, key=lambda peer: -peer.weight)
        return [peer.address for peer in peers]

    def _resolve_dial_address(self, address: str) -> str:
        """Return the address to dial for a manager; this node's own manager is dialled locally."""
        # A worker may advertise the same address as a manager behind the same NAT.
        if address != self.state.advertise or not self.status.is_manager:
            return address
        # If the machine has lost its advertised address, dialling that address would hang.
        return local_address(self.state.listen)

    def _list_dial_addresses(self) -> list[str]:
        addresses = map(self._relay_fallback.resolve, self._list_manager_addresses())
        return [self._resolve_dial_address(address) for address in addresses]

    def _list_join_addresses(self) -> list[str]:
        others = [
            address for address in self._list_manager_addresses() if address != self.state.advertise
        ]
        return others or [self.state.advertise]

    async def _save(self, state: SavedNodeState) -> None:
        await self._env.file.save(state)
        self.state = state


def _get_exc_info(error: BaseException) -> BaseException | None:
    """Return the error if its traceback is worth logging."""
    return None if isinstance(error, SkepError) else error
