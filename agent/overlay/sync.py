"""Keep the node's overlay networks in sync with the managers' updates.

The managers announce the networks that this node needs. A network that is no longer announced is
removed ("dropped") once no container uses it. Each applied update is acknowledged, so that a task
stops only after all nodes have removed it from load balancing. Updates are saved before they are
acknowledged, so that a restarted daemon can restore the networks without reaching a manager.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager
from functools import partial
from itertools import cycle

import structlog
from msgspec.structs import replace

from agent.link.link import Link
from agent.overlay.connections import ConnectionCounter
from agent.overlay.core.state import add_certificates
from agent.overlay.core.updates import UpdateFailures
from agent.overlay.data_plane import OverlayDataPlane, SavedOverlays
from agent.overlay.gateway import GatewayMonitor, UpdateAcknowledger
from agent.overlay.inbox import UpdateInbox, reassemble_updates
from protos import calls
from protos.overlay import attachment_from_wire
from protos.skep.v1 import overlay_pb2 as wire
from skep.api.errors import SkepError, Unavailable, Unsupported
from skep.api.node_networks import is_node_local
from skep.api.types.cluster_networks import ClusterNetwork
from skep.api.types.monitoring.node_health import NodeProblem
from skep.api.types.networking.overlay import (
    AttachmentAddresses,
    NetworkUpdate,
    OverlayKey,
    OverlayUpdate,
    PropagationStatus,
)
from skep.process.backoff import Backoff
from skep.process.clock import Clock, wait_for_poll
from skep.process.notifier import Notifier
from skep.process.supervisor import Loops
from skep.process.tasks import wait_first, wait_forever

log = structlog.get_logger(__name__)

_DROP_INTERVAL_S = 2.0
_RESYNC_BACKOFF = Backoff(initial_s=2.0, max_s=60.0)
_RELEASE_INTERVAL_S = 0.5
_RELEASE_TIMEOUT_S = 5.0
# When a task is removed from load balancing, its unanswered TCP flows (conntrack entries) are
# deleted at the next poll. Its UDP flows are moved to another task after 15 to 30 polls.
_FLOW_POLL_S = 1.0
_POLLS_PER_FLOW_AGING = 14
_KEY_POLL_S = 60.0
# An update has "settled" once all nodes have acknowledged it. Before a task shuts down, it waits
# for the update that removes it from load balancing to settle. The wait is retried until a
# disconnected node would have been marked as down. The total time is capped, so that a long
# heartbeat period does not stall every update.
_SETTLE_TIMEOUT_S = 5.0
_SETTLE_HEARTBEATS = 3
_MAX_SETTLE_S = 60.0
_DRAIN_RETRY_S = 0.5
_DRAIN_ATTEMPTS = 30


class NoManagerReachable(Unavailable):
    """No manager is reachable to allocate an address on an overlay network."""

    def __init__(self) -> None:
        super().__init__("no manager is reachable to assign an address on the network")


class OverlaySync:
    """Applies the managers' overlay updates on this node, and attaches containers to networks.

    `node_id` and `address` (the node's VXLAN endpoint) are callables because both may change.
    `heartbeat_s` is the cluster's heartbeat period.
    """

    def __init__(
        self,
        data_plane: OverlayDataPlane,
        clock: Clock,
        node_id: Callable[[], str],
        address: Callable[[], str],
        saved: SavedOverlays | None = None,
    ) -> None:
        self.heartbeat_s = 0.0
        self._saved = saved
        self._data_plane = data_plane
        self._clock = clock
        self._node_id = node_id
        self._address = address
        self._pending_removal: set[str] = set()
        self._failures = UpdateFailures()
        self._announced_ids: set[str] = set()
        self._pin_counts: Counter[str] = Counter()
        self._release_needed = asyncio.Event()
        self._release_now = asyncio.Event()
        self._release_counts: Counter[str] = Counter()  # address releases, by container id
        self._changed = Notifier()
        self._session: Link | None = None
        self._is_stream_opening = False
        self._is_rebuilding = False  # the networks' kernel state was lost, as in a reboot
        self._attaches_in_flight = 0
        self._local_attaches: set[tuple[str, str]] = set()
        self._no_attach_pending = asyncio.Event()
        self._no_attach_pending.set()
        self._attach_lock = asyncio.Lock()
        self._drop_lock = asyncio.Lock()
        self._acknowledger = UpdateAcknowledger(data_plane, clock)
        self._gateway = GatewayMonitor(data_plane, clock)
        self.connections = ConnectionCounter(data_plane, clock)

    @property
    def is_connected(self) -> bool:
        """Whether the stream of overlay updates from the managers is established."""
        return self._session is not None

    def list_startup_problems(self) -> list[NodeProblem]:
        """After a reboot, return a warning until the managers' first update is applied."""
        message = "it has started again, and has yet to open its published ports and its gateway"
        problem = NodeProblem(reason="network-starting", message=message, is_error=False)
        return [problem] if self._is_rebuilding else []

    async def wait_until_connected(self) -> None:
        """Wait until `is_connected`."""
        await self._changed.wait_for(lambda: self.is_connected)

    def list_problems(self) -> list[NodeProblem]:
        """Return a problem for each update that failed, and failed again when retried."""
        return self._failures.list_problems()

    def has_route(self, service_id: str) -> bool:
        """Return whether a service has an HTTP route on any network of this node."""
        return self._data_plane.has_route(service_id)

    async def wait_for_drain(self, task_id: str = "", *, serves_http: bool = False) -> None:
        """Wait until all nodes have removed a task from load balancing, and it has drained.

        Call this before stopping a task; the managers enforce the drain timeout. Without a session
        the method returns immediately, unless the task serves HTTP. In that case it retries for
        several seconds, because a new leader may be elected.
        """
        failures = 0
        settle_budget_s = min(_SETTLE_HEARTBEATS * self.heartbeat_s, _MAX_SETTLE_S)
        while failures < (_DRAIN_ATTEMPTS if serves_http else 1):
            if failures:
                await self._clock.sleep(_DRAIN_RETRY_S)
            response = await self._query_settled(task_id)
            if response is None:
                failures += 1
            elif response.is_draining:
                failures, serves_http = 0, True
            elif (
                response.is_settled or (settle_budget_s := settle_budget_s - _SETTLE_TIMEOUT_S) <= 0
            ):
                return

    async def _query_settled(self, task_id: str) -> PropagationStatus | None:
        if self._is_stream_opening:
            # Wait for the first update: a reconnecting node may be told to stop a task before it
            # learns of the task's replacement.
            await wait_first(
                self._changed.wait_for(lambda: not self._is_stream_opening),
                self._clock.sleep(_SETTLE_TIMEOUT_S),
            )
        if self._session is None:
            return None
        request = wire.SettledRequest(
            session_id=self._session.session_id,
            limit_ms=round(_SETTLE_TIMEOUT_S * 1000),
            task_id=task_id,
        )
        try:
            response = await self._session.call(calls.WAIT_SETTLED, request, _SETTLE_TIMEOUT_S + 1)
        except SkepError as error:
            log.info("overlay.not_settled", reason=error.message)
            return None
        if not response.settled:
            log.info("overlay.not_settled", task_id=task_id, reason="a node may still use the task")
        return PropagationStatus(response.settled, response.draining)

    async def attach(
        self, container_id: str, network: str, names: Sequence[str], addresses: Sequence[str] = ()
    ) -> AttachmentAddresses:
        """Reserve a container's addresses on a network, and create the network on this node.

        Errors:  NotFound, Forbidden and others from the managers; NoManagerReachable without a
                 session.
        """
        async with self._attach_lock:
            if self._session is None:
                raise NoManagerReachable
            link = self._session
            if addresses and self._release_needed.is_set():
                # A container that was just removed may still hold the requested address.
                await self._release_unused_addresses(link)
            self._attaches_in_flight += 1
            self._no_attach_pending.clear()
        try:
            request = wire.AttachRequest(
                session_id=link.session_id,
                container_id=container_id,
                network=network,
                names=names,
                addresses=addresses,
            )
            attachment = attachment_from_wire(await link.call(calls.ATTACH, request))
            await self.put(attachment.network)
        finally:
            self._attaches_in_flight -= 1
            if not self._attaches_in_flight:
                self._no_attach_pending.set()
        if is_node_local(attachment.network.Spec):
            # Create the local network after the attach call is no longer counted as in flight, so
            # that a slow plugin blocks no other container.
            key = container_id, attachment.network.ID
            self._local_attaches.add(key)
            try:
                await self._ensure_network(attachment.network)
            finally:
                self._local_attaches.discard(key)
        return attachment

    def on_detached(self, container_id: str) -> None:
        """Schedule the release of a container's addresses after it has left a network."""
        self._release_counts[container_id] += 1
        self._release_needed.set()

    async def wait_for_release(self, container_id: str | None) -> None:
        """Release a detached container's addresses now, or those of all containers if None.

        If there is no session or no response, return anyway; the release is retried later.
        """

        def is_done() -> bool:
            pending = (
                self._release_counts if container_id is None else self._release_counts[container_id]
            )
            return self._session is None or not pending

        if not is_done():
            self._release_now.set()
            await wait_first(self._changed.wait_for(is_done), self._clock.sleep(_RELEASE_TIMEOUT_S))

    async def drop_removed_network(self, network_id: str) -> None:
        """Immediately remove this node's copy of a network that the managers have removed."""
        if network_id in self._data_plane.network_ids():
            self._pending_removal.add(network_id)
            await self._drop(network_id)

    async def put(self, network: ClusterNetwork) -> None:
        """Create an overlay network that a task needs. Errors: SkepError.

        Node-local networks are left to `pin_networks`, so a slow plugin delays only its own tasks.
        """
        if is_node_local(network.Spec):
            return
        self._pending_removal.discard(network.ID)
        await self._data_plane.put(network, self._address())

    @asynccontextmanager
    async def pin_networks(self, networks: Sequence[ClusterNetwork]) -> AsyncIterator[None]:
        """Create a task's networks, and protect them from removal during the block.

        A node removes a network once its last container has left. The update that announces the
        network again uses a different stream than the next task's assignment, and may arrive later.

        Errors:  SkepError.
        """
        network_ids = Counter(network.ID for network in networks)
        self._pin_counts += network_ids
        try:
            for network in networks:
                await self._ensure_network(network)
            yield
        finally:
            self._pin_counts -= network_ids

    async def _ensure_network(self, network: ClusterNetwork) -> None:
        if (
            network.ID not in self._announced_ids
            and network.ID not in self._data_plane.network_ids()
        ):
            self._pending_removal.add(network.ID)  # undone if the managers announce the network
        await self._data_plane.put(network, self._address())

    async def restore(self) -> None:
        """Apply the state that the previous daemon saved. Call it before the first session.

        The saved state is at least as recent as the kernel state, which kept serving traffic while
        the daemon was down. After a reboot, the saved addresses may belong to other tasks, so the
        node waits for the managers instead.
        """
        if self._saved is None:
            return
        if not self._data_plane.has_restored_sandboxes():
            self._is_rebuilding = bool(self._data_plane.network_ids())
            await self._saved.remove()
        elif (update := await self._saved.load(self._node_id())) is not None:
            known_ids = self._data_plane.network_ids()
            networks = tuple(saved for saved in update.networks if saved.network_id in known_ids)
            update = replace(update, networks=networks)
            update = add_certificates(update, self._data_plane.list_certificates)
            try:
                await self.apply_update(update)
            except SkepError as error:  # the managers' first update resends the full state
                log.warning("overlay.not_restored", error=error.message)
            else:
                log.info("overlay.restored", networks=len(networks))

    def list_loops(self) -> Loops:
        """Return the loops that run with or without a session."""
        return {"stale flows": self._expire_flows, "gateway repair": self._gateway.repair}

    def list_session_loops(self, link: Link) -> Loops:
        """Return the loops of a new session: apply updates, clean up, and report to the leader."""
        self._gateway.begin_session()
        return {
            "overlay updates": partial(self._watch_updates, link),
            "unused networks": self._drop_unused_networks,
            "address release": partial(self._release_loop, link),
            "network keys": partial(self._watch_keys, link),
            "connection counts": self.connections.poll_counts,
            "gateway reports": partial(self._gateway.report, link),
            "draining tasks": partial(self._acknowledger.watch_draining_tasks, link),
        }

    async def apply_update(self, update: OverlayUpdate) -> bool:
        """Apply an update; return whether all of it succeeded.

        The failure of one network does not affect the others.
        """
        failures: dict[str, str] = {}
        await self._data_plane.prepare_routes(update, self._node_id())
        if update.is_complete:
            self._announced_ids = {change.network_id for change in update.networks}
            self._pending_removal |= self._data_plane.network_ids() - self._announced_ids
        for network_update in update.networks:
            try:
                await self._apply_network(network_update)
            except SkepError as error:
                log.warning(
                    "overlay.not_applied", network=network_update.network_id, error=error.message
                )
                failures[f"the network {network_update.network_id}"] = error.message
        # Set the keys after the peers, so that existing XFRM state stays in use after a daemon
        # restart.
        if update.keys is not None and (reason := await self._set_keys(update.keys)):
            failures["the keys of encrypted networks"] = reason
        self._failures.record(failures, is_complete=update.is_complete)
        await self._data_plane.apply_routes(update)
        self._gateway.record_update()
        self._is_rebuilding = False
        return not failures

    async def _set_keys(self, keys: Sequence[OverlayKey]) -> str:
        """Set the encryption keys; return the error message, or "" on success."""
        try:
            await self._data_plane.set_keys(keys)
        except SkepError as error:
            log.warning("overlay.keys_not_applied", error=error.message)
            return error.message
        return ""

    async def _apply_network(self, update: NetworkUpdate) -> None:
        if update.is_gone:
            self._announced_ids.discard(update.network_id)
            self._pending_removal.add(update.network_id)
            return
        self._announced_ids.add(update.network_id)
        if update.network is not None and is_node_local(update.network.Spec):
            self._pending_removal.discard(update.network_id)
            return  # a node-local network has no members or services to update
        if update.network is not None:
            await self.put(update.network)
        await self._data_plane.apply(update, self._node_id())

    async def _watch_updates(self, link: Link) -> None:
        failures, self._is_stream_opening = 0, True
        try:
            while True:
                await self._apply_stream(link, _RESYNC_BACKOFF.delay_s(failures, 0))
                failures += 1
        except Unsupported as error:
            log.warning("overlay.not_told", reason=error.message)
            self._is_stream_opening = False
            await wait_forever()
        finally:
            self._session, self._is_stream_opening = None, False
            self._changed.notify()

    async def _apply_stream(self, link: Link, resync_after_s: float) -> None:
        """Apply updates until a full resync is needed. Errors: those of the link.

        After a failed update, the resync is delayed by `resync_after_s`, so that a transient error
        can clear.
        """
        await self._acknowledger.reset()
        inbox = UpdateInbox()
        request = wire.OverlayRequest(
            session_id=link.session_id, takes_targets=True, takes_canaries=True
        )
        updates = reassemble_updates(link.watch(calls.WATCH_OVERLAYS, request))
        receiver = asyncio.ensure_future(inbox.receive(updates))
        resync: asyncio.Future[None] | None = None
        try:
            while (update := await inbox.next()) is not None:
                self._session, self._is_stream_opening = link, False
                self._changed.notify()
                if not await self.apply_update(update) and resync is None:
                    resync = asyncio.ensure_future(self._close_later(inbox, resync_after_s))
                if self._saved is not None:
                    await self._saved.save(update, self._node_id())
                await self._acknowledger.confirm(link, update.sequence)
            if receiver.done():
                await receiver
        finally:
            background_tasks = [future for future in (receiver, resync) if future is not None]
            for background_task in background_tasks:
                background_task.cancel()
            await asyncio.gather(*background_tasks, return_exceptions=True)

    async def _close_later(self, inbox: UpdateInbox, after_s: float) -> None:
        await self._clock.sleep(after_s)
        inbox.close()

    async def _release_loop(self, link: Link) -> None:
        """Release the addresses of removed containers, including any left over from a crash."""
        self._release_needed.set()
        while True:
            await self._release_needed.wait()
            self._release_now.clear()
            if self._session is not None:
                async with self._attach_lock:
                    await self._release_unused_addresses(link)
            await wait_first(self._clock.sleep(_RELEASE_INTERVAL_S), self._release_now.wait())

    async def _release_unused_addresses(self, link: Link) -> None:
        # Wait for pending attach calls: their addresses are not listed yet, and would be released.
        await self._no_attach_pending.wait()
        self._release_needed.clear()
        pending_releases = self._release_counts.copy()
        try:
            request = wire.KeepRequest(session_id=link.session_id)
            for container_id, network_id in self._data_plane.attachments() | self._local_attaches:
                request.attachments.add(container_id=container_id, network_id=network_id)
            await link.call(calls.KEEP_ATTACHMENTS, request)
        except BaseException:
            self._release_needed.set()
            raise
        self._release_counts -= pending_releases
        self._changed.notify()

    async def _expire_flows(self) -> None:
        polls = [self._data_plane.delete_unanswered_flows] * _POLLS_PER_FLOW_AGING
        for delete_flows in cycle([*polls, self._data_plane.age_flows]):
            await wait_for_poll(self._clock, _FLOW_POLL_S)
            try:
                await delete_flows()
            except SkepError as error:
                log.warning("overlay.flows_not_deleted", error=error.message)

    async def _watch_keys(self, link: Link) -> None:
        while True:
            await self._clock.sleep(_KEY_POLL_S)
            try:
                if await self._data_plane.is_rekeying_due():
                    await link.call(
                        calls.RENEW_KEYS, wire.RenewKeysRequest(session_id=link.session_id)
                    )
            except SkepError as error:
                log.warning("overlay.keys_not_renewed", error=error.message)

    async def _drop_unused_networks(self) -> None:
        while True:
            await wait_for_poll(self._clock, _DROP_INTERVAL_S)
            for network_id in sorted(self._pending_removal):
                await self._drop(network_id)

    async def _drop(self, network_id: str) -> None:
        async with self._drop_lock:
            # Check again: a task may have claimed the network during an earlier network's removal.
            if network_id not in self._pending_removal or network_id in self._pin_counts:
                return
            try:
                if await self._data_plane.drop(network_id):
                    self._pending_removal.discard(network_id)
            except SkepError as error:
                log.warning("overlay.not_dropped", network=network_id, error=error.message)
