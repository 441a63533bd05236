"""A node's session with the managers: registration with the leader, heartbeats, reconnection.

The session follows the leader. A manager that does not lead names the one that does; a manager that
does not answer is replaced by another. The managers' information is passed to the node.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Never

import structlog

from agent.core.peers import WeightedPeers
from agent.ports.dispatcher import (
    DispatcherClient,
    Dispatchers,
    LeaderRedirect,
    Registration,
    SessionClosed,
    SessionMessage,
)
from agent.ports.random_source import RandomSource
from api.errors import Forbidden, NotFound, SkepError, Unauthenticated
from process.backoff import Backoff
from process.clock import Clock
from process.tasks import wait_first

if TYPE_CHECKING:  # gRPC uses much memory, and a daemon without a swarm needs none of it
    from pki.channels import Credentials

log = structlog.get_logger(__name__)

_BACKOFF = Backoff(first_s=0.1, longest_s=8.0)
# How many times in a row managers may refer an agent to another one before it pauses.
_MOST_HOPS = 3
# The share of the period by which heartbeats may be early, so that nodes do not send in step.
_JITTER = 0.2
# Periods to wait for the answer to a heartbeat; after that, the session has expired.
_PATIENCE = 3
_DESCRIPTION_CHECK_S = 20.0
_FIRST_NEWS_TIMEOUT_S = 5.0
_PAUSE_TIMEOUT_S = 1.0


def _nothing_more(_dispatcher: DispatcherClient, _session_id: str) -> Sequence[Never]:
    return ()


async def _beat_alone(dispatcher: DispatcherClient, session_id: str, timeout_s: float) -> float:
    return (await dispatcher.heartbeat(session_id, timeout_s)).period_s


@dataclass(frozen=True, slots=True)
class SessionEnv:
    """The environment of a session.

    register:             returns the registration, given the id of the session to resume.
    credentials_changed:  waits until the given credentials are outdated.
    on_message:           receives each session message.
    on_loss:              receives the reason why a session was lost.
    loops:                returns the coroutines that run for as long as the session.
    send_heartbeat:       sends a heartbeat, with a timeout; returns the seconds until the next.
    route:                returns the address to dial for a manager's advertised address.
    """

    dispatchers: Dispatchers
    clock: Clock
    random: RandomSource
    credentials: Callable[[], Credentials]
    credentials_changed: Callable[[Credentials], Awaitable[None]]
    register: Callable[[str], Awaitable[Registration]]
    on_message: Callable[[SessionMessage], Awaitable[None]]
    on_loss: Callable[[SkepError], None]
    loops: Callable[[DispatcherClient, str], Sequence[Coroutine[Any, Any, None]]] = _nothing_more
    send_heartbeat: Callable[[DispatcherClient, str, float], Awaitable[float]] = _beat_alone
    route: Callable[[str], str] = str


class RemovedFromSwarm(Forbidden):
    """The managers no longer know this node."""

    def __init__(self, reason: str) -> None:
        super().__init__(
            f"the managers refuse this node ({reason}): if it was removed from the swarm, let it "
            "leave (docker swarm leave --force), and join again"
        )


class ManagerSession:
    """Keeps the node registered while `run` runs; `peers` are the known managers."""

    def __init__(self, env: SessionEnv, peers: WeightedPeers) -> None:
        self._env = env
        self.peers = peers
        self._session_id = ""
        self._failures = 0
        self._held: DispatcherClient | None = None

    async def pause(self) -> None:
        """Inform the managers that this agent stops and will return, if there is a session."""
        if self._held is None:
            return
        try:
            await self._held.pause(self._session_id, _PAUSE_TIMEOUT_S)
        except SkepError as error:
            log.info("session.not_paused", error=error.message)

    async def run(self) -> None:
        """Keep the session until cancelled."""
        leader = ""
        hops = 0
        tried: list[str] = []
        while True:
            address = leader or self.peers.choose(self._env.random(), tried)
            leader = ""
            if address is None:
                await self._wait()
                continue
            tried = [*tried[-len(self.peers.entries) :], address]
            try:
                found = await self._try(address)
            except SkepError as error:
                self._note_failure(address, error)
                await self._wait()
                continue
            if found is None:
                # The session is restarted on purpose; the same manager still leads.
                leader, hops = address, 0
            elif found.address and hops < _MOST_HOPS:
                self.peers = self.peers.with_address(found.node_id, found.address)
                leader, hops = found.address, hops + 1
            else:
                hops = 0
                self._failures += 1
                await self._wait()

    async def _try(self, address: str) -> LeaderRedirect | None:
        """Hold a session with this manager until it ends.

        Returns the leader if it is another manager, None to restart the session at once. Errors:
        SkepError if it failed.
        """
        credentials = self._env.credentials()
        dispatcher = self._env.dispatchers.connect(self._env.route(address), credentials)
        try:
            return await self._hold(dispatcher, address, credentials)
        finally:
            await dispatcher.close()

    async def _hold(
        self, dispatcher: DispatcherClient, address: str, credentials: Credentials
    ) -> LeaderRedirect | None:
        registration = await self._env.register(self._session_id)
        messages = dispatcher.session(registration)
        try:
            async with asyncio.timeout(_FIRST_NEWS_TIMEOUT_S):
                first = await anext(messages)
        except (TimeoutError, StopAsyncIteration) as error:
            raise SessionClosed from error
        if isinstance(first, LeaderRedirect):
            return first
        self._failures = 0
        self._session_id = first.session_id
        self.peers = self.peers.observe(address, succeeded=True)
        log.info("session.registered", manager=address, session_id=first.session_id)
        await self._hear(first)
        self._held = dispatcher
        try:
            return await wait_first(
                self._listen(messages),
                self._beat(dispatcher, first),
                self._until_described_anew(registration),
                self._env.credentials_changed(credentials),
                *self._env.loops(dispatcher, first.session_id),
            )
        finally:
            self._held = None

    async def _listen(
        self, messages: AsyncIterator[SessionMessage | LeaderRedirect]
    ) -> LeaderRedirect:
        async for news in messages:
            if isinstance(news, LeaderRedirect):
                return news
            await self._hear(news)
        raise SessionClosed

    async def _hear(self, news: SessionMessage) -> None:
        self.peers = self.peers.with_managers(news.managers)
        await self._env.on_message(news)

    async def _beat(self, dispatcher: DispatcherClient, news: SessionMessage) -> None:
        period_s = news.heartbeat_s
        while True:
            await self._env.clock.sleep(period_s * (1 - _JITTER * self._env.random()))
            # A connected manager may be slow to answer under load.
            limit_s = period_s * _PATIENCE
            period_s = await self._env.send_heartbeat(dispatcher, news.session_id, limit_s)

    async def _until_described_anew(self, told: Registration) -> None:
        while True:
            await self._env.clock.sleep(_DESCRIPTION_CHECK_S)
            if (await self._env.register("")).description != told.description:
                return

    def _note_failure(self, address: str, error: SkepError) -> None:
        self._failures += 1
        self.peers = self.peers.observe(address, succeeded=False)
        log.warning("session.failed", manager=address, error=error.message)
        if isinstance(error, NotFound):
            self._session_id = ""
        is_refusal = isinstance(error, Forbidden | Unauthenticated | NotFound)
        self._env.on_loss(RemovedFromSwarm(error.message) if is_refusal else error)

    async def _wait(self) -> None:
        await self._env.clock.sleep(_BACKOFF.wait_s(self._failures, self._env.random()))
