"""Keep the node's overlay networks as the managers describe them."""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Callable, Coroutine, Sequence
from contextlib import asynccontextmanager
from typing import Any

import structlog

from agent.core.overlay_updates import merge_updates
from agent.overlay.connections import CountedConnections
from agent.overlay.gateway import Confirmations, GatewayWatch
from agent.ports.dispatcher import DispatcherClient, SessionClosed
from agent.ports.overlay import OverlayPlane
from api.errors import SkepError, Unavailable, Unsupported
from api.types.cluster_networks import ClusterNetwork
from api.types.overlay import NetworkUpdate, OverlayKey, OverlayUpdate, Place, Settled
from process.backoff import Backoff
from process.clock import Clock
from process.notifier import Notifier

log = structlog.get_logger(__name__)

_DROP_AGAIN_S = 2.0
_APPLY_AGAIN = Backoff(first_s=2.0, longest_s=60.0)
_KEEP_AGAIN_S = 0.5
# Unanswered streams are deleted soon after their target was retired; datagram flows move to another
# target after 15 to 30 times this interval.
_LOOK_AT_FLOWS_S = 1.0
_AGE_FLOWS_AFTER_LOOKS = 14
_LOOK_AT_KEYS_S = 60.0
# How long the end of a task waits for nodes that do not confirm it. This must exceed the time until
# a node with a broken connection returns or counts as down.
_SETTLE_S = 5.0
_DRAIN_AGAIN_S = 0.5
_DRAIN_ATTEMPTS = 30


class NoManagers(Unavailable):
    """Managers assign addresses on the cluster's networks, and none is reachable."""

    def __init__(self) -> None:
        super().__init__("no manager is reachable to assign an address on the network")


class OverlaySync:
    """The overlay networks of this node.

    `node_id` and `address`, the address of this node's tunnels, are functions, since both may
    change.
    """

    def __init__(
        self,
        plane: OverlayPlane,
        clock: Clock,
        node_id: Callable[[], str],
        address: Callable[[], str],
    ) -> None:
        self._plane = plane
        self._clock = clock
        self._node_id = node_id
        self._address = address
        self._leaving: set[str] = set()
        self._announced: set[str] = set()
        self._held: Counter[str] = Counter()
        self._left = asyncio.Event()
        self._session: tuple[DispatcherClient, str] | None = None
        self._attaching = 0
        self._none_attaches = asyncio.Event()
        self._none_attaches.set()
        self._keeping = asyncio.Lock()
        self._confirmations = Confirmations(plane, clock)
        self._gateway = GatewayWatch(plane, clock)
        self.connections = CountedConnections(plane, clock)

    @property
    def is_connected(self) -> bool:
        """Whether managers send network updates, and accept requests."""
        return self._session is not None

    def has_route(self, service_id: str) -> bool:
        """Return whether a service has an HTTP route on any network of this node."""
        return self._plane.has_route(service_id)

    async def settle(self, task_id: str = "", *, serves_http: bool = False) -> None:
        """Wait until all nodes know that a task gets no new connections, and it has drained.

        Call it when the managers want the task to stop; they limit the time. Without managers it
        returns at once, but a task with HTTP requests waits some seconds for the next leader.
        """
        failures = 0
        while failures < (_DRAIN_ATTEMPTS if serves_http else 1):
            if failures:
                await self._clock.sleep(_DRAIN_AGAIN_S)
            answer = await self._ask_settled(task_id)
            if answer is None:
                failures += 1
            elif answer.is_draining:
                failures, serves_http = 0, True
            else:
                return

    async def _ask_settled(self, task_id: str) -> Settled | None:
        if self._session is None:
            return None
        dispatcher, session_id = self._session
        try:
            answer = await dispatcher.settle_overlays(session_id, _SETTLE_S, task_id)
        except SkepError as error:
            log.info("overlay.not_settled", reason=error.message)
            return None
        if not answer.is_settled:
            log.info("overlay.not_settled", after_s=_SETTLE_S)
        return answer

    async def attach(
        self, container_id: str, network: str, names: Sequence[str], addresses: Sequence[str] = ()
    ) -> Place:
        """Reserve a container's addresses on a network, and create the network here.

        Errors:  NotFound, Forbidden and others from the managers; NoManagers without a session.
        """
        async with self._keeping:
            if self._session is None:
                raise NoManagers
            dispatcher, session_id = self._session
            if addresses and self._left.is_set():
                # A container that was just removed may still hold the requested address.
                await self._give_places_up(dispatcher, session_id)
            self._attaching += 1
            self._none_attaches.clear()
        try:
            place = await dispatcher.attach(session_id, container_id, network, names, addresses)
            await self.put(place.network)
        finally:
            self._attaching -= 1
            if not self._attaching:
                self._none_attaches.set()
        return place

    def on_detached(self) -> None:
        """Record that a container left a network: its addresses are released soon."""
        self._left.set()

    async def put(self, network: ClusterNetwork) -> None:
        """Create a network that a task needs. Errors: SkepError."""
        self._leaving.discard(network.ID)
        await self._plane.put(network, self._address())

    @asynccontextmanager
    async def hold(self, networks: Sequence[ClusterNetwork]) -> AsyncIterator[None]:
        """Keep a task's networks on this node until its container is on them. Errors: SkepError.

        The node drops a network after its last container. The update that brings it back travels
        on another stream than the next task, and may arrive later.
        """
        ids = Counter(network.ID for network in networks)
        self._held += ids
        try:
            for network in networks:
                if (
                    network.ID not in self._announced
                    and network.ID not in self._plane.network_ids()
                ):
                    self._leaving.add(network.ID)  # unless that update arrives
                await self._plane.put(network, self._address())
            yield
        finally:
            self._held -= ids

    def session_loops(
        self, dispatcher: DispatcherClient, session_id: str
    ) -> list[Coroutine[Any, Any, None]]:
        """Return the work of a session: apply updates, and drop unused networks."""
        return [
            self._listen(dispatcher, session_id),
            self._drop_unused(),
            self._keep_places(dispatcher, session_id),
            self._age_flows(),
            self._watch_keys(dispatcher, session_id),
            self.connections.count(),
            self._gateway.report(dispatcher, session_id),
            self._gateway.repair(),
            self._confirmations.follow_draining(dispatcher, session_id),
        ]

    async def apply_update(self, update: OverlayUpdate) -> bool:
        """Apply an update; return whether all of it succeeded.

        The failure of one network does not affect the others.
        """
        is_whole = True
        await self._plane.prepare_routes(update, self._node_id())
        if update.is_complete:
            self._announced = {each.network_id for each in update.networks}
            self._leaving |= self._plane.network_ids() - self._announced
        for network in update.networks:
            try:
                await self._take_over(network)
            except SkepError as error:
                log.warning("overlay.not_applied", network=network.network_id, error=error.message)
                is_whole = False
        # After a daemon start, keys come after the peers, so that the kernel's existing state stays
        # in use.
        if update.keys is not None:
            is_whole = await self._set_keys(update.keys) and is_whole
        await self._plane.apply_routes(update)
        self._gateway.note_update()
        return is_whole

    async def _set_keys(self, keys: Sequence[OverlayKey]) -> bool:
        try:
            await self._plane.set_keys(keys)
        except SkepError as error:
            log.warning("overlay.keys_not_applied", error=error.message)
            return False
        return True

    async def _take_over(self, update: NetworkUpdate) -> None:
        if update.is_gone:
            self._announced.discard(update.network_id)
            self._leaving.add(update.network_id)
            return
        self._announced.add(update.network_id)
        if update.network is not None:
            await self.put(update.network)
        await self._plane.apply(update, self._node_id())

    async def _listen(self, dispatcher: DispatcherClient, session_id: str) -> None:
        failures = 0
        try:
            while not await self._follow(dispatcher, session_id, _APPLY_AGAIN.wait_s(failures, 0)):
                failures += 1
        except Unsupported as error:
            log.warning("overlay.not_told", reason=error.message)
            await asyncio.get_running_loop().create_future()
        finally:
            self._session = None
        raise SessionClosed

    async def _follow(self, dispatcher: DispatcherClient, session_id: str, again_s: float) -> bool:
        """Apply updates until they end; return False if everything must be sent again.

        This happens some time after a failure, whose cause may have passed.
        """
        await self._confirmations.reset()
        inbox = _Inbox()
        hearing = asyncio.ensure_future(inbox.hear(dispatcher.overlays(session_id)))
        again: asyncio.Future[None] | None = None
        try:
            while (update := await inbox.next()) is not None:
                self._session = dispatcher, session_id
                if not await self.apply_update(update) and again is None:
                    again = asyncio.ensure_future(self._end_later(inbox, again_s))
                await self._confirmations.confirm(dispatcher, session_id, update.sequence)
            if not hearing.done():
                return False
            await hearing
            return True
        finally:
            parts = [each for each in (hearing, again) if each is not None]
            for each in parts:
                each.cancel()
            await asyncio.gather(*parts, return_exceptions=True)

    async def _end_later(self, inbox: _Inbox, after_s: float) -> None:
        await self._clock.sleep(after_s)
        inbox.end()

    async def _keep_places(self, dispatcher: DispatcherClient, session_id: str) -> None:
        """Release the addresses of removed containers, also after a crash."""
        self._left.set()
        while True:
            await self._left.wait()
            if self._session is not None:
                async with self._keeping:
                    await self._give_places_up(dispatcher, session_id)
            await self._clock.sleep(_KEEP_AGAIN_S)

    async def _give_places_up(self, dispatcher: DispatcherClient, session_id: str) -> None:
        # A reservation in progress is not on the list yet.
        await self._none_attaches.wait()
        self._left.clear()
        try:
            await dispatcher.keep_attachments(session_id, self._plane.attachments())
        except BaseException:
            self._left.set()
            raise

    async def _age_flows(self) -> None:
        while True:
            for _ in range(_AGE_FLOWS_AFTER_LOOKS):
                await self._clock.sleep(_LOOK_AT_FLOWS_S)
                await self._plane.delete_unanswered_flows()
            await self._clock.sleep(_LOOK_AT_FLOWS_S)
            await self._plane.age_flows()

    async def _watch_keys(self, dispatcher: DispatcherClient, session_id: str) -> None:
        while True:
            await self._clock.sleep(_LOOK_AT_KEYS_S)
            try:
                if await self._plane.is_rekeying_due():
                    await dispatcher.renew_keys(session_id)
            except SkepError as error:
                log.warning("overlay.keys_not_renewed", error=error.message)

    async def _drop_unused(self) -> None:
        while True:
            await self._clock.sleep(_DROP_AGAIN_S)
            for network_id in sorted(self._leaving):
                # Dropping an earlier one takes time, in which a task may have arrived for this one.
                if network_id not in self._leaving or network_id in self._held:
                    continue
                try:
                    if await self._plane.drop(network_id):
                        self._leaving.discard(network_id)
                except SkepError as error:
                    log.warning("overlay.not_dropped", network=network_id, error=error.message)


class _Inbox:
    """Waiting updates; those that arrive while others are applied are merged into one."""

    def __init__(self) -> None:
        self._waiting: OverlayUpdate | None = None
        self._is_over = False
        self._changed = Notifier()

    async def hear(self, told: AsyncIterator[OverlayUpdate]) -> None:
        """Receive updates until they end. Errors: those of the stream."""
        try:
            async for update in told:
                waiting = self._waiting
                self._waiting = update if waiting is None else merge_updates(waiting, update)
                self._changed.notify()
        finally:
            self.end()

    def end(self) -> None:
        """Stop waiting for updates."""
        self._is_over = True
        self._changed.notify()

    async def next(self) -> OverlayUpdate | None:
        """Return the next update, once there is one; None at the end."""
        while self._waiting is None and not self._is_over:
            await self._changed.wait()
        update, self._waiting = self._waiting, None
        return update
