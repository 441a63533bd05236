"""A swarm node: its certificate, its session, and its manager if it has one.

The features run beside them, through their hooks.

The certificate defines the role: a manager runs while the certificate has the manager role. When
a session message announces a different role, the node requests a new certificate.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import UTC, datetime
from functools import partial
from pathlib import Path
from typing import Never, assert_never

import msgspec
import structlog

from agent.hooks import Hooks
from agent.host.core.addresses import split_host_port
from agent.link.core.manager_link import ManagerPeers
from agent.link.messages import SessionMessage, SessionRequest
from agent.link.relay_fallback import RelayFallback
from agent.link.session import ManagerSession, RemovedFromSwarm, SessionEnv
from agent.swarm.bootstrap import CreateSwarm, JoinSwarm, ResumeSwarm, StartMode
from agent.swarm.clone_check import CloneCheck
from agent.swarm.core.address_change import (
    record_admission,
)
from agent.swarm.core.faults import find_fault, is_only_manager
from agent.swarm.core.node_state import KnownManager, SavedNodeState
from agent.swarm.core.swarm_status import ManagerPhase, SwarmStatus
from agent.swarm.disk_marks import DiskMarks
from agent.swarm.node_env import NodeEnv
from agent.swarm.node_features import NodeFeatures, merge_loops
from agent.swarm.ports.certificates import Certificates
from agent.swarm.ports.manager import ManagerArguments
from agent.swarm.role import RoleReconciler, StartupFuture
from agent.swarm.supervisor import Supervisor
from agent.swarm.write_retrier import WriteRetrier
from skep.api.addresses import local_address
from skep.api.errors import Forbidden, Internal, SkepError, Unavailable
from skep.api.remedies import NodeFacts, NodeFault, describe_remedy
from skep.api.swarm_errors import (
    CloneRefused,
    DamagedState,
)
from skep.api.types.monitoring.node_health import NodeProblem
from skep.api.types.nodes import NodeRole
from skep.pki.channels import Credentials
from skep.pki.errors import CertificateExpired, RenewalNeedsToken, RootExpired
from skep.pki.handshake_errors import ExpiredManager
from skep.process.backoff import Backoff
from skep.process.components import Components
from skep.process.notifier import Notifier
from skep.process.supervisor import Loops
from skep.process.tasks import first_error, unwrap_group, wait_first

log = structlog.get_logger(__name__)

_EVENTS_RETRY_S = 1.0
# How long requests wait for the local manager after a daemon start or a change of role.
_STATUS_TIMEOUT_S = 20.0
_START_S = 30.0
_JOIN_BACKOFF = Backoff(initial_s=0.5, max_s=30.0)


@dataclass(frozen=True, slots=True)
class LinkStatus:
    """The other managers' addresses, and how the last session ended.

    check_port:  raises SkepError unless host:port accepts a connection.
    """

    manager_addresses: Sequence[str]
    last_error: str
    is_refused: bool
    check_port: Callable[[str], Awaitable[None]]


class SwarmNode:
    """Runs a swarm member's certificate renewal, session, local manager and features."""

    def __init__(self, env: NodeEnv, state: SavedNodeState) -> None:
        self._env = env
        self.state = state
        self._changed = Notifier()
        self._manager = Supervisor(
            env.launcher,
            env.clock,
            env.random,
            on_change=self._changed.notify,
            # The node may have missed its demotion, which a new certificate would show.
            on_removed=env.certificates.request_renewal,
        )
        self._relay_fallback = RelayFallback(env.relays, env.clock)
        self._features = NodeFeatures((), env.supervisor)
        self.components = Components()
        self._started_s: float | None = None
        self._task: asyncio.Task[None] | None = None
        self._session: ManagerSession | None = None
        self._has_session = False
        self._membership_error = ""
        self._fatal_error = ""
        self._has_damaged_identity = False
        self._session_error = ""
        self._is_handshake_refused = False
        self._is_removed = False
        self._status_deadline_s = 0.0
        self._announced_role: NodeRole | None = None
        self._announced_managers = state.managers
        self._announced_roots = b""
        self._managers_lock = asyncio.Lock()
        self.writes = WriteRetrier(env.clock)
        self._marks = DiskMarks(env.file)
        self.clone_check = CloneCheck(env, lambda: self.state, self._on_session_lost)
        self._clone_error: CloneRefused | None = None
        self.refusal = ""
        """Why the managers refuse this machine as a clone; "" if they do not."""

    def set_features(self, features: Sequence[Hooks], components: Components) -> None:
        """Add the features before the start. Routes get their components from `components`."""
        self._features = NodeFeatures([*features, self._marks.build_hooks()], self._env.supervisor)
        self.components = components

    def start(self, mode: StartMode) -> None:
        """Start the node; `wait_ready` returns the outcome."""
        if isinstance(mode, ResumeSwarm):
            self._status_deadline_s = asyncio.get_running_loop().time() + _STATUS_TIMEOUT_S
            self.clone_check.is_due = not (self.is_admitted or mode.force_new_cluster)
        self._task = asyncio.create_task(self._run(mode), name="swarm.node")
        self._task.add_done_callback(self._on_task_done)

    def refuse(self, message: str) -> None:
        """Record that this machine is a clone. The node must not run."""
        self.refusal = self._fatal_error = message
        self._env.on_refusal()

    @property
    def is_admitted(self) -> bool:
        """Whether a leader has admitted this machine since its boot and its last move."""
        return self.state.boot_id == self._env.boot.id

    async def prepare_shutdown(self) -> None:
        """Let the features prepare the stop of the containers; do nothing without a session."""
        if self._session is not None and (link := self._session.link) is not None:
            await self._features.prepare_shutdown(link)

    async def pause(self, *, stops_tasks: bool = False) -> None:
        """Notify the managers that this agent is shutting down, and whether its tasks stop too."""
        if self._session is not None:
            await self._session.pause(stops_tasks=stops_tasks)

    def check_description(self) -> None:
        """Notify the managers if a configuration reload has changed the node's description."""
        if self._session is not None:
            self._session.check_description()

    async def stop(self) -> None:
        """Stop the session and the manager, but keep their files."""
        self._started_s = None  # an error in the clean-up is no reason for the daemon to exit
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
            manager=ManagerPhase.LOCKED if self.has_locked_key else self._manager.status.phase,
            has_session=self._has_session,
            is_expired=self._env.certificates.is_expired,
            error=self._manager.status.error or self._membership_error or self._fatal_error,
            fault=self._find_fault(),
        )

    @property
    def has_locked_key(self) -> bool:
        """Whether only the operator can unlock the node's key, since its manager cannot start.

        Without the key, the node would never learn of the demotion that replaces that manager.
        """
        has_key = self._env.certificates.credentials is not None
        return self._manager.status.has_unusable_state and not has_key

    @property
    def is_only_manager(self) -> bool:
        """Whether the node knows no manager but its own."""
        return is_only_manager(self.state, self._env.certificates.role)

    @property
    def remedy(self) -> str:
        """What the operator must do about the status's error; "" if it needs no operator."""
        if (fault := self._find_fault()) is None:
            return ""
        facts = NodeFacts(
            ref=self.node_id or "NODE",
            is_only_manager=self.is_only_manager,
            is_manager=any(m.address == self.state.advertise for m in self.state.managers),
            has_quorum=self._session is not None and self._session.link is not None,
        )
        return describe_remedy(fault, facts)

    def _find_fault(self) -> NodeFault | None:
        certificates = self._env.certificates
        refusal = certificates.renewal_error if certificates.is_expired else None
        return find_fault(
            has_damaged_identity=self._has_damaged_identity,
            needs_join_token=isinstance(refusal, RenewalNeedsToken),
            is_removed=self._is_removed or isinstance(refusal, Forbidden),
            has_unusable_manager=self._manager.status.has_unusable_state,
        )

    @property
    def error_message(self) -> str:
        """The error that keeps the node from opening a session or accepting tasks; "" if none."""
        if self._expiry_error:
            return self._expiry_error
        if self._session_error and not self._has_session:
            return f"no session with a manager: {self._session_error}"
        return self._features.error_message

    @property
    def _expiry_error(self) -> str:
        certificates = self._env.certificates
        if not certificates.is_expired:
            return ""
        expiry = datetime.fromtimestamp(certificates.expiry_s, UTC)
        cause = "it is being renewed"
        if isinstance(error := certificates.renewal_error, Unavailable):
            # The session's handshake tells more than a closed connection does.
            cause = self._session_error if self._is_handshake_refused else error.message
        elif error is not None:
            cause = error.message
        return f"this node's certificate expired at {expiry:%F %T} UTC: {cause}"

    @property
    def has_host_state(self) -> bool:
        """Whether a feature has changed the host, so that even a failed join must leave."""
        return self._features.has_host_state

    @property
    def certificates(self) -> Certificates:
        """The node's certificate and trusted roots."""
        return self._env.certificates

    @property
    def directory(self) -> Path:
        """The directory of the node's files."""
        return self._env.file.directory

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

    @property
    def link_status(self) -> LinkStatus:
        """The state of the link to the managers."""
        others = [
            manager.address for manager in self.state.managers if manager.node_id != self.node_id
        ]
        is_refused = self._is_removed or bool(self._expiry_error)
        error = self._expiry_error or self._session_error
        return LinkStatus(others, error, is_refused, self._env.connector.check_port)

    def list_problems(self) -> list[NodeProblem]:
        """Return warnings for a relayed link, and for the daemon's loops that have failed."""
        failed_loops = (
            NodeProblem(reason="loop-failed", message=failure.describe("its"), is_error=False)
            for failure in self._env.supervisor.list_failures()
        )
        return [*self._relay_fallback.list_problems(), *failed_loops]

    def resolve_manager(self, address: str) -> str:
        """Return the address to dial for a manager: its own, the relay's, or a local one."""
        return self._resolve_dial_address(self._relay_fallback.resolve(address))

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
            await self._features.wait_for_networks()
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
        self._manager.on_unlocked()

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
        status = self.status
        return bool(status.error or status.fault) or status.manager is ManagerPhase.LOCKED

    def _is_ready_or_stopped(self) -> bool:
        if self._task is None or self._task.done():
            return True
        phase = self._manager.status.phase
        if phase is ManagerPhase.LOCKED:
            return True
        is_manager_ready = phase is ManagerPhase.SERVING or not self.status.is_manager
        return self._has_session and is_manager_ready

    def _on_task_done(self, task: asyncio.Task[None]) -> None:
        error = None if task.cancelled() else task.exception()
        if error is not None and isinstance(cause := unwrap_group(error), CloneRefused):
            self.refuse(cause.message)
        elif error is not None:
            self._fatal_error = str(cause) or type(cause).__name__
            self._has_damaged_identity = isinstance(cause, DamagedState)
            log.error("swarm.failed", error=self._fatal_error, exc_info=_get_exc_info(error))
            if self._has_been_running():
                self._env.on_failure(self._fatal_error)
        self._changed.notify()

    def _has_been_running(self) -> bool:
        """Return whether a restart of the daemon is likely to bring the node back.

        A node that fails while it starts would fail again, as with a damaged file. Its daemon keeps
        running, so that it can show the error, and the node can leave.
        """
        if self._started_s is None:
            return False
        return self._has_session or self._env.clock.now_s() - self._started_s > _START_S

    async def _run(self, mode: StartMode) -> None:
        try:
            if not isinstance(mode, CreateSwarm):
                await self._load_or_request_certificate(should_retry=isinstance(mode, ResumeSwarm))
            await self.clone_check.wait()
            async with asyncio.TaskGroup() as group:
                await self._start_role(group, mode)
                group.create_task(self._end_on_refusal(), name="swarm.refusal")
                self._started_s = self._env.clock.now_s()
                for run in self._features.vital_loops:
                    group.create_task(run(), name="swarm.vital")
                group.create_task(self._run_supervised_loops(), name="swarm.loops")
        except BaseExceptionGroup as errors:
            if (first := first_error(errors, SkepError)) is None:
                raise
            raise first from errors

    async def _wait_until_leading_alone(self) -> None:
        await self.wait_until(
            lambda status: (
                status.manager is ManagerPhase.SERVING
                and status.has_session
                and self.is_only_manager
            )
        )

    async def _end_on_refusal(self) -> Never:
        await self._changed.wait_for(lambda: self._clone_error is not None)
        assert self._clone_error is not None
        if self._session is not None:  # a leader may have named a manager that refuses it
            peers = (KnownManager(p.node_id, p.address) for p in self._session.peers.entries)
            self.state = msgspec.structs.replace(self.state, managers=tuple(peers))
        raise self._clone_error

    async def _run_supervised_loops(self) -> None:
        own_loops: Loops = {
            "session": self._run_session,
            "certificate renewal": partial(
                self._env.certificates.run_renewal, self._list_dial_addresses
            ),
            "cluster events": self._follow_events,
            "delayed writes": self.writes.run,
            "former addresses": partial(self.clone_check.watch, self._wait_until_leading_alone),
        }
        await self._env.supervisor.run(merge_loops((self._features.loops, own_loops)))

    async def _load_or_request_certificate(self, *, should_retry: bool) -> None:
        """Load the node's certificate, or request one from the CA if a join is pending.

        With `should_retry`, the request is retried while no manager is reachable.
        """
        pending = self.state.pending
        await self._env.certificates.load()
        if pending is None and self._env.certificates.role is None:
            # Without a role, the node would delete its manager's state as after a demotion.
            raise DamagedState(f"this node's certificate is missing in {self.directory}")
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
            self._manager, self._env.certificates, self._env.file, self._list_join_addresses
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
        if self._session is None:  # otherwise the loop has failed, and resumes its session
            await self._features.start()
            while self._env.certificates.credentials is None:
                await self._env.certificates.changed()
            self._session = self._create_session()
        await self._session.run()

    def _create_session(self) -> ManagerSession:
        peers = ManagerPeers().with_managers(
            (manager.node_id, manager.address) for manager in self.state.managers
        )
        return ManagerSession(
            SessionEnv(
                connector=self._env.connector,
                clock=self._env.clock,
                random=self._env.random,
                credentials=self.get_credentials,
                credentials_changed=self._wait_for_new_credentials,
                build_request=self._build_session_request,
                on_message=self._on_session_message,
                on_session_lost=self._on_session_lost,
                session_loops=self._features.start_session,
                send_heartbeat=self._features.send_heartbeat,
                before_heartbeat=self._features.schedule_heartbeat,
                dial_address=self._resolve_dial_address,
                is_own_manager=self.is_own_manager,
                relay_fallback=self._relay_fallback,
            ),
            peers,
        )

    async def _follow_events(self) -> None:
        while True:
            await self.wait_until(lambda status: status.manager is ManagerPhase.SERVING)
            try:
                await self._env.follow_events()
            except SkepError as error:
                log.debug("swarm.events_missed", reason=error.message)
            # The pause must not outlast a restart, or the new manager's first events are lost.
            await wait_first(
                self._env.clock.sleep(_EVENTS_RETRY_S),
                self.wait_until(lambda status: status.manager is not ManagerPhase.SERVING),
            )

    async def _build_session_request(self, previous_session_id: str) -> SessionRequest:
        await self.clone_check.wait()  # if the key was locked at the start
        description = await self._features.describe(await self._env.describe())
        tls_info = self._env.certificates.tls_info()
        return msgspec.structs.replace(
            self.clone_check.identify(msgspec.structs.replace(description, TLSInfo=tls_info)),
            previous_session_id=previous_session_id,
            data_path_address=self.data_path_address,
            host_networks=await self._env.host_networks(),
            has_disk_fault=bool(self._features.error_message),
            disk_mark=(mark := self._marks.current) and (mark.number, mark.time_ns),
        )

    async def _on_session_message(self, message: SessionMessage) -> None:
        # The features come first: the node must not count as joined before it enforces the policy.
        await self._features.apply_settings(message)
        is_first, self._has_session = not self._has_session, True
        self._is_removed = False
        self._membership_error = ""
        certificates = self._env.certificates
        if message.role not in {self._announced_role, certificates.role}:
            self._status_deadline_s = asyncio.get_running_loop().time() + _STATUS_TIMEOUT_S
        self._announced_role = message.role
        self._announced_roots = message.roots
        await self.writes.attempt(self._save_roots)
        if message.renew_certificate or message.role is not certificates.role:
            certificates.request_renewal()
        managers = tuple(KnownManager(*manager) for manager in message.managers)
        has_new_managers = managers and managers != self._announced_managers
        self._announced_managers = managers or self._announced_managers
        if has_new_managers or is_first:
            await self.writes.attempt(self._save_membership)
        self._changed.notify()

    async def _save_roots(self) -> bool:
        await self._env.certificates.update_roots(self._announced_roots)
        return await self._env.certificates.save_roots()

    async def _save_membership(self) -> bool:
        async with self._managers_lock:
            state = record_admission(self.state, self._announced_managers, self._env.boot.id)
            if state == self.state:
                return True
            try:
                await self._save(state)
            except Internal as error:
                log.warning("swarm.managers_not_saved", error=error.message)
                return False
            return True

    def _on_session_lost(self, error: SkepError) -> None:
        if isinstance(error, CloneRefused):
            self._clone_error = error
        self._session_error = error.message
        self._is_handshake_refused = isinstance(error, ExpiredManager | RootExpired)
        if isinstance(error, CertificateExpired) and not self._env.certificates.is_expired:
            self._env.certificates.request_renewal()  # it tells the leader that the clocks differ
        self._is_removed = isinstance(error, RemovedFromSwarm)
        self._membership_error = error.message if self._is_removed else ""
        self._changed.notify()

    def get_credentials(self) -> Credentials:
        """Return the node's certificate and key. They exist whenever the node has a session."""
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
        return [*map(self.resolve_manager, self._list_manager_addresses())]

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
