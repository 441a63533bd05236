"""A node's session with the managers: registration with the leader, heartbeats, reconnection.

The session follows the leader. A follower redirects the agent to the leader; if a manager does not
respond, the agent tries another. If only the leader is unreachable, the follower relays the
connection. Session messages are passed to the node.

A new session costs the leader far more than a heartbeat. So the agent keeps waiting for a slow
leader, and switches only when another manager reports a new leader.

The leader of a large cluster announces a reconnect window: the period over which agents spread
their reconnects after losing a session. In a small cluster, the window is zero.
"""

from __future__ import annotations

import asyncio
import dataclasses
import math
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import dataclass
from functools import partial
from typing import Any, Never

import structlog
from msgspec.structs import replace

from agent.host.core.host_networks import has_network_change
from agent.link.connection import Connector
from agent.link.core.manager_link import (
    LeaderLink,
    LinkFailure,
    ManagerPeers,
    RegistrationFailure,
    choose_backoff,
)
from agent.link.heartbeats import Heartbeats
from agent.link.link import LeaderTooOld, Link, StreamClosed
from agent.link.messages import LeaderRedirect, SessionMessage, SessionRequest, watch_session
from agent.link.reachability import Unreachable, find_reachable
from agent.link.relay_fallback import RelayFallback
from agent.link.standby import StandbyConnection
from protos import calls
from protos.skep.v1.dispatcher_pb2 import (
    HeartbeatRequest,
    NodeLeaveRequest,
    PauseRequest,
    PingRequest,
)
from skep.api.cluster_errors import NoSuchNode
from skep.api.errors import Forbidden, NotFound, Overloaded, SkepError, Unauthenticated, Unavailable
from skep.api.swarm_errors import NoLeader
from skep.pki.channels import Credentials
from skep.pki.errors import CertificateExpired
from skep.process.backoff import Backoff, RandomSource
from skep.process.clock import Clock
from skep.process.tasks import wait_first

log = structlog.get_logger(__name__)

# After this many failures in a row, logging is limited to one line per minute.
_LOGGED_FAILURES = 10
_LOG_INTERVAL_S = 60.0
# How many times in a row managers may redirect an agent before it backs off.
_MAX_REDIRECTS = 3
# While a call is unanswered, the agent asks other managers for the leader at these intervals.
_LEADER_CHECK_BACKOFF = Backoff(initial_s=2.0, max_s=8.0, jitter=0)
_LEADER_CHECK_TIMEOUT_S = 10.0
_DESCRIPTION_CHECK_INTERVAL_S = 20.0
# A disk may recover during the registration, before the worker watches it for this session.
_DISK_CHECK_INTERVAL_S = 5.0
# This only limits slow managers: if one is unreachable, the connect timeout expires much sooner.
_REGISTRATION_TIMEOUT_S = 60.0
_BUSY_REGISTRATION_S = 4.0  # the expected time to connect and register with a busy leader
_FAILURES_PER_FOLLOWER_CHECK = 4
# All nodes reconnect to a new leader within about this many reconnect windows.
_RECONNECT_BURST_WINDOWS = 3
_STANDBY_CHECK_INTERVAL_S = 300.0
_PAUSE_TIMEOUT_S = 3.0  # a busy leader on this node must store the pause before it stops
_LEAVE_TIMEOUT_S = 5.0

_Messages = AsyncIterator[SessionMessage | LeaderRedirect]


async def _send_plain_heartbeat(link: Link) -> float:
    response = await link.call(calls.HEARTBEAT, HeartbeatRequest(session_id=link.session_id))
    return response.period_ms / 1000


async def _ping(link: Link) -> None:
    with suppress(LeaderTooOld):  # its refusal is an answer too
        await link.call(calls.PING, PingRequest())


@dataclass(frozen=True, slots=True)
class SessionEnv:
    """The environment of a session.

    build_request:        returns the session request, given the id of the session to resume.
    credentials_changed:  waits until the given credentials are outdated.
    on_message:           receives each session message.
    on_session_lost:      receives the error that ended a session.
    session_loops:        returns coroutines that run during the session; the first to end ends it.
    send_heartbeat:       sends a heartbeat; returns the next heartbeat period.
    before_heartbeat:     receives the delay in seconds until the next heartbeat.
    dial_address:         returns the address to dial for a manager's advertised address.
    is_own_manager:       returns whether an address belongs to this node's own manager.
    relay_fallback:       relays through a follower while the direct link to the leader is down.
    """

    connector: Connector
    clock: Clock
    random: RandomSource
    credentials: Callable[[], Credentials]
    credentials_changed: Callable[[Credentials], Awaitable[None]]
    build_request: Callable[[str], Awaitable[SessionRequest]]
    on_message: Callable[[SessionMessage], Awaitable[None]]
    on_session_lost: Callable[[SkepError], None]
    session_loops: Callable[[Link], Sequence[Awaitable[Any]]] = lambda _link: ()
    send_heartbeat: Callable[[Link], Awaitable[float]] = _send_plain_heartbeat
    before_heartbeat: Callable[[float], None] = lambda _delay_s: None
    dial_address: Callable[[str], str] = str  # by default, the address is unchanged
    is_own_manager: Callable[[str], bool] = lambda _address: False
    relay_fallback: RelayFallback | None = None


class RemovedFromSwarm(Forbidden):
    """The managers no longer know this node."""

    def __init__(self, reason: str) -> None:
        super().__init__(f"the managers refuse this node ({reason})")


class ManagerSession:
    """Keeps the node registered with the leader; `peers` are the known managers."""

    def __init__(self, env: SessionEnv, peers: ManagerPeers) -> None:
        self._env = env
        self.peers = peers
        self._session_id = ""
        self._failures = 0
        self._recent_attempts: list[str] = []
        self._route = LeaderLink()
        self._reconnect_window_s = self._heartbeat_s = 0.0
        self._lost_at_s = self._logged_at_s = -math.inf
        self._successor_address = ""
        self._has_lost_session = False
        self._link: Link | None = None
        self._check_requested = asyncio.Event()
        self._standby = StandbyConnection(self._dial)

    @property
    def link(self) -> Link | None:
        """The link of the current session; None without one."""
        return self._link

    def check_description(self) -> None:
        """Check the node's description now, and register again if it has changed."""
        self._check_requested.set()

    async def pause(self, *, stops_tasks: bool = False) -> None:
        """Notify the managers that this agent is stopping; do nothing without a session."""
        if self._link is None:
            return
        try:
            request = PauseRequest(session_id=self._session_id, stops_tasks=stops_tasks)
            await self._link.call(calls.PAUSE, request, _PAUSE_TIMEOUT_S)
        except SkepError as error:
            log.info("session.not_paused", error=error.message)

    async def announce_leave(self, own_address: str) -> None:
        """Tell the leader, after `run` has ended, that the node has left.

        If that fails, the leader marks the node as down when its heartbeats time out.
        own_address:  the address of the node's own manager, which has stopped.
        """
        if not self._session_id:
            return
        peers = sorted(self.peers.entries, key=lambda peer: -peer.weight)
        with suppress(TimeoutError):
            async with asyncio.timeout(_LEAVE_TIMEOUT_S):
                for address in (peer.address for peer in peers if peer.address != own_address):
                    try:
                        async with self._open_client(address) as client:
                            await client.call(calls.LEAVE, NodeLeaveRequest())
                    except SkepError as error:
                        log.info(
                            "session.leave_not_announced", manager=address, error=error.message
                        )
                    else:
                        return

    async def run(self) -> None:
        """Maintain the session, reconnecting with back-off, until cancelled."""
        try:
            await self._follow_leader()
        finally:
            await self._standby.close()
            if self._env.relay_fallback is not None:
                await self._env.relay_fallback.close()

    async def _follow_leader(self) -> None:
        leader_address = referrer = ""  # `referrer` is the follower that sent the redirect
        redirects = 0
        while True:
            address = leader_address or self.peers.choose(self._env.random(), self._recent_attempts)
            is_presumed_leader, leader_address = bool(leader_address), ""
            if address is None:
                await self._back_off()
                continue
            started_s = self._env.clock.now_s()
            try:
                if referrer:
                    redirect = await self._connect_to_leader(address, referrer)
                else:
                    address = await self._find_reachable(address)
                    redirect = await self._connect(address)
            except SkepError as error:
                self._record_failure(address, error)
                if self._has_lost_session:
                    leader_address = self._successor_address
                elif is_presumed_leader and self._is_leader_probably_busy(started_s):
                    leader_address = address
                redirects, referrer = 0, ""
                await self._back_off_after(error, self._env.clock.now_s() - started_s)
                continue
            if redirect is None:
                # The agent ended the session on purpose; the same manager is still the leader.
                leader_address, redirects = address, 0
                referrer = referrer if self._route.is_relayed else ""
            elif redirect.address and redirects < _MAX_REDIRECTS:
                self._remember_attempt(address)
                self.peers = self.peers.with_address(redirect.node_id, redirect.address)
                leader_address, referrer, redirects = redirect.address, address, redirects + 1
            else:
                self._remember_attempt(address)
                redirects, referrer = 0, ""
                self._failures += 1
                await self._back_off()

    def _remember_attempt(self, address: str) -> None:
        """Record an attempt, so that the other managers are tried before this one is retried."""
        limit = max(len(self.peers.entries) - 1, 1)
        self._recent_attempts = [*self._recent_attempts, address][-limit:]

    async def _connect_to_leader(self, address: str, referrer: str) -> LeaderRedirect | None:
        """Run a session with the leader, relaying through `referrer` if the direct link is down.

        Errors:  SkepError if the session failed.
        """
        relay_fallback = self._env.relay_fallback
        if relay_fallback is None or any(map(self._env.is_own_manager, (address, referrer))):
            self._route = LeaderLink()
            return await self._connect_directly(address)
        self._route = self._route.start_attempt(address)
        if not self._route.is_relayed:
            try:
                return await self._connect_directly(address)
            except Unavailable as error:
                self._route = self._route.record_failure(self._classify_link_failure(error))
                if not self._route.is_relayed:
                    raise
        async with relay_fallback.open(referrer, address, self._env.credentials()):
            return await self._connect(address)

    async def _connect_directly(self, address: str) -> LeaderRedirect | None:
        await self._find_reachable(address, try_other_managers=False)
        return await self._connect(address)

    def _classify_link_failure(self, error: Unavailable) -> LinkFailure:
        if isinstance(error, Unreachable):
            return LinkFailure.NO_RESPONSE if error.has_timed_out else LinkFailure.INCONCLUSIVE
        has_responded = self._has_lost_session or isinstance(error, NoLeader)
        # In a large cluster, a handshake that times out was probably only slow.
        is_large_cluster = self._reconnect_window_s > 0
        return (
            LinkFailure.ERROR_RESPONSE
            if has_responded or is_large_cluster
            else LinkFailure.INCONCLUSIVE
        )

    async def _is_directly_reachable(self, address: str) -> bool:
        try:
            await self._find_reachable(address, try_other_managers=False)
        except Unreachable:
            return False
        async with self._open_client(address) as client:
            return await self._ask_for_leader(client, address) is not None

    async def _find_reachable(self, address: str, *, try_other_managers: bool = True) -> str:
        """Return `address` if it accepts connections; optionally fall back to another manager.

        Errors:  Unreachable.
        """
        if self._standby.has(address):
            return address
        skipped = {address, *self._recent_attempts[-1:]}
        # Skip the local manager: it is always reachable, even if this node is partitioned.
        others = [
            other
            for other in self.peers.addresses
            if try_other_managers and other not in skipped and not self._env.is_own_manager(other)
        ]
        return await find_reachable([address, *others], self._check_port, self._env.clock)

    async def _check_port(self, address: str) -> None:
        await self._env.connector.check_port(self._env.dial_address(address))

    def _is_leader_probably_busy(self, started_s: float) -> bool:
        """Return whether an attempt probably timed out because a large cluster's leader is busy.

        The agent then retries the leader: asking a follower would cost a handshake, and return the
        same leader. Every few attempts it asks a follower anyway, in case the leader is dead.
        """
        has_timed_out = self._env.clock.now_s() - started_s >= _BUSY_REGISTRATION_S
        should_ask_follower = self._failures % _FAILURES_PER_FOLLOWER_CHECK == 0
        return has_timed_out and self._reconnect_window_s > 0 and not should_ask_follower

    def _resolve(self, address: str) -> str:
        return (
            address
            if self._env.relay_fallback is None
            else self._env.relay_fallback.resolve(address)
        )

    async def _prepare_client(self, address: str) -> None:
        if not self._env.is_own_manager(address):
            await self._env.connector.prepare_remote()

    @asynccontextmanager
    async def _open_client(self, address: str) -> AsyncIterator[Link]:
        await self._prepare_client(address)
        client = self._dial(address, self._env.credentials())
        try:
            yield client
        finally:
            await client.connection.close()

    def _dial(self, address: str, credentials: Credentials) -> Link:
        connection = self._env.connector.connect(self._env.dial_address(address), credentials)
        return Link(connection, self._env.clock, self._env.random)

    async def _connect(self, address: str) -> LeaderRedirect | None:
        """Run a session with this manager until it ends.

        Returns a redirect if another manager is the leader, or None to reconnect immediately.

        Errors:  SkepError if the session failed.
        """
        await self._prepare_client(address)
        credentials = self._env.credentials()
        link = self._standby.take(self._resolve(address), credentials)
        try:
            return await self._run_session(link, address, credentials)
        finally:
            await link.connection.close()

    async def _run_session(
        self, link: Link, address: str, credentials: Credentials
    ) -> LeaderRedirect | None:
        request = await self._env.build_request(self._session_id)
        started_s = self._env.clock.now_s()
        first_message, messages = await self._register(link, address, request)
        if isinstance(first_message, LeaderRedirect):
            return first_message
        latency_s = self._env.clock.now_s() - started_s
        self._failures, self._route = 0, self._route.record_session()
        self._session_id = first_message.session_id
        self.peers = self.peers.observe(address, succeeded=True)
        log.info("session.registered", manager=address, session_id=first_message.session_id)
        await self._handle_message(first_message)
        is_relayed = self._env.relay_fallback is not None and self._env.relay_fallback.is_active
        link = dataclasses.replace(link, session_id=self._session_id, is_relayed=is_relayed)
        heartbeats = Heartbeats(
            clock=self._env.clock,
            random=self._env.random,
            send=partial(self._env.send_heartbeat, link),
            before_send=self._env.before_heartbeat,
            ping=None if self._env.is_own_manager(address) else partial(_ping, link),
            get_reconnect_window_s=lambda: self._reconnect_window_s,
            wait_for_other_leader=partial(self._wait_for_other_leader, address),
        )
        self._link = link
        try:
            return await wait_first(
                self._receive_messages(messages),
                heartbeats.run(first_message.heartbeat_s, latency_s),
                self._poll_description(request),
                self._check_description_on_request(request),
                self._env.credentials_changed(credentials),
                self._keep_standby(credentials),
                self._wait_for_direct_link(address),
                *self._env.session_loops(link),
            )
        finally:
            self._link, self._has_lost_session = None, True
            self._lost_at_s = self._env.clock.now_s()

    async def _register(
        self, link: Link, address: str, request: SessionRequest
    ) -> tuple[SessionMessage | LeaderRedirect, _Messages]:
        """Open a session; return its first message and the stream of later messages.

        If the leader is overloaded, retry on the same connection, to avoid another handshake.
        """
        while True:
            messages = watch_session(link, request)
            try:
                first_message = await wait_first(
                    _read_first(messages, _REGISTRATION_TIMEOUT_S),
                    self._wait_for_other_leader(address, _BUSY_REGISTRATION_S),
                )
            except Overloaded as error:
                log.info("session.postponed", again_in_s=error.retry_after_s)
                await link.wait_out(error)
            else:
                return first_message, messages

    async def _receive_messages(self, messages: _Messages) -> LeaderRedirect:
        async for message in messages:
            if isinstance(message, LeaderRedirect):
                return message
            await self._handle_message(message)
        raise StreamClosed

    async def _handle_message(self, message: SessionMessage) -> None:
        self.peers = self.peers.with_managers(message.managers)
        self._reconnect_window_s = message.reconnect_window_s
        self._heartbeat_s = message.heartbeat_s
        self._successor_address = message.successor_address
        await self._env.on_message(message)

    async def _wait_for_other_leader(self, address: str, expected_s: float) -> LeaderRedirect:
        """Ask the other managers in turn, until one reports a leader at another address.

        expected_s:  the expected latency of the pending call to the leader. Each check costs a
                     handshake, so the checks wait twice that long, up to the maximum back-off.
        """
        min_delay_s = min(2 * expected_s, _LEADER_CHECK_BACKOFF.max_s)
        checks = 0
        while True:
            checks += 1
            jitter_s = self._reconnect_window_s * self._env.random()
            delay_s = max(_LEADER_CHECK_BACKOFF.delay_s(checks, 0), min_delay_s)
            await self._env.clock.sleep(delay_s + jitter_s)
            others = [other for other in self.peers.addresses if other != address]
            if others:
                other = others[int(self._env.random() * len(others))]
                async with self._open_client(other) as client:
                    leader = await self._ask_for_leader(client, other)
                if leader is not None and leader.address not in {"", address}:
                    return leader

    async def _wait_for_direct_link(self, address: str) -> None:
        """Wait until a relayed session's direct link works again; never return if not relayed."""
        if self._env.relay_fallback is None or self._resolve(address) == address:
            await asyncio.Event().wait()
        else:
            await self._env.relay_fallback.wait_for_direct_link(
                partial(self._is_directly_reachable, address), self._reconnect_window_s
            )

    async def _keep_standby(self, credentials: Credentials) -> Never:
        """Keep a standby connection to a large cluster's likely next leader once load settles."""
        delay_s = _RECONNECT_BURST_WINDOWS * self._reconnect_window_s or _STANDBY_CHECK_INTERVAL_S
        while True:
            await self._env.clock.sleep(delay_s * (1 + self._env.random()))
            address, delay_s = self._successor_address, _STANDBY_CHECK_INTERVAL_S
            if address and self._reconnect_window_s:
                await self._prepare_client(address)
                client = await self._standby.open(address, credentials)
                if await self._ask_for_leader(client, address) is not None:
                    continue
            await self._standby.close()  # otherwise gRPC would keep dialling a dead manager

    async def _ask_for_leader(self, client: Link, address: str) -> LeaderRedirect | None:
        """Ask the manager at this address for the current leader; None if it does not respond."""
        request = replace(await self._env.build_request(self._session_id), is_probe=True)
        try:
            message = await _read_first(watch_session(client, request), _LEADER_CHECK_TIMEOUT_S)
        except SkepError:
            return None
        # Leaders from older releases do not support probes, and respond with a session.
        return message if isinstance(message, LeaderRedirect) else LeaderRedirect("", address)

    async def _poll_description(self, request: SessionRequest) -> None:
        delay_s = (
            _DISK_CHECK_INTERVAL_S if request.has_disk_fault else _DESCRIPTION_CHECK_INTERVAL_S
        )
        while True:
            await self._env.clock.sleep(delay_s)
            if await self._is_outdated(request):
                return

    async def _check_description_on_request(self, request: SessionRequest) -> None:
        while await self._check_requested.wait():
            self._check_requested.clear()
            if await self._is_outdated(request):
                return

    async def _is_outdated(self, request: SessionRequest) -> bool:
        current = await self._env.build_request("")
        if request.has_disk_fault and not current.has_disk_fault:
            return True
        return current.description != request.description or has_network_change(
            request.host_networks, current.host_networks
        )

    def _record_failure(self, address: str, error: SkepError) -> None:
        self._failures += 1
        self._remember_attempt(address)
        self.peers = self.peers.observe(address, succeeded=False)
        now_s = self._env.clock.now_s()
        if self._failures <= _LOGGED_FAILURES or now_s - self._logged_at_s >= _LOG_INTERVAL_S:
            self._logged_at_s = now_s
            log.warning("session.failed", manager=address, error=error.message)
        if isinstance(error, NotFound):
            self._session_id = ""
        self._env.on_session_lost(RemovedFromSwarm(error.message) if _is_removal(error) else error)

    async def _back_off_after(self, error: SkepError, attempt_s: float) -> None:
        """Wait before the next attempt; a renewal ends the wait after an expiry."""
        back_off = self._back_off(_classify_failure(error), attempt_s)
        if isinstance(error, CertificateExpired):
            await wait_first(back_off, self._env.credentials_changed(self._env.credentials()))
        else:
            await back_off

    async def _back_off(
        self,
        failure: RegistrationFailure = RegistrationFailure.NOT_REGISTERED,
        attempt_s: float = 0.0,
    ) -> None:
        # Add the reconnect window's jitter only to the first retry: later retries stay spread out.
        window_s = self._reconnect_window_s if self._has_lost_session else 0.0
        self._has_lost_session = False
        outage_s = self._env.clock.now_s() - self._lost_at_s
        backoff = choose_backoff(failure, outage_s, self._heartbeat_s, self._reconnect_window_s)
        delay_s = backoff.delay_s(self._failures, self._env.random())
        if failure is RegistrationFailure.UNREACHABLE:
            delay_s = max(delay_s - attempt_s, 0.0)
        await self._env.clock.sleep(delay_s + window_s * self._env.random())


def _is_removal(error: SkepError) -> bool:
    """Return whether the managers no longer know the node.

    That is not so if only its session has ended, or its certificate has expired.
    """
    is_refusal = isinstance(error, Forbidden | Unauthenticated | NoSuchNode)
    return is_refusal and not isinstance(error, CertificateExpired)


def _classify_failure(error: SkepError) -> RegistrationFailure:
    if isinstance(error, Unreachable):
        return RegistrationFailure.UNREACHABLE
    return (
        RegistrationFailure.NOT_REGISTERED
        if isinstance(error, Unavailable)
        else RegistrationFailure.REFUSED
    )


async def _read_first(messages: _Messages, timeout_s: float) -> SessionMessage | LeaderRedirect:
    """Return a session's first message. Errors: StreamClosed on timeout, or any RPC error."""
    try:
        async with asyncio.timeout(timeout_s):
            return await anext(messages)
    except (TimeoutError, StopAsyncIteration) as error:
        raise StreamClosed from error
