"""Report the state of the node's HTTP gateway: its draining tasks, counts and problems."""

from __future__ import annotations

import asyncio

import structlog

from agent.ports.dispatcher import DispatcherClient
from agent.ports.overlay import OverlayPlane
from api.errors import SkepError, Unsupported
from api.types.gateway import GatewayReport
from process.clock import Clock

log = structlog.get_logger(__name__)

_DRAIN_POLL_S = 0.1
_REPORT_S = 0.5
_REPAIR_S = 2.0


class Confirmations:
    """Confirms overlay updates, together with the tasks that still have requests from this node."""

    def __init__(self, plane: OverlayPlane, clock: Clock) -> None:
        self._plane = plane
        self._clock = clock
        self._sequence = 0
        self._draining: frozenset[str] = frozenset()
        self._is_draining = asyncio.Event()
        # An earlier list must not overtake a later one.
        self._lock = asyncio.Lock()

    async def confirm(self, dispatcher: DispatcherClient, session_id: str, sequence: int) -> None:
        """Confirm the updates up to this one. Errors: the dispatcher's."""
        async with self._lock:
            self._sequence = sequence
            await self._send(dispatcher, session_id, await self._plane.draining())

    async def reset(self) -> None:
        """Forget the last confirmation, before a new stream restarts the sequence numbers."""
        async with self._lock:
            self._is_draining.clear()

    async def follow_draining(self, dispatcher: DispatcherClient, session_id: str) -> None:
        """Confirm the last update again whenever tasks have finished their requests."""
        while True:
            await self._is_draining.wait()
            await self._clock.sleep(_DRAIN_POLL_S)
            async with self._lock:
                if not self._is_draining.is_set():
                    continue
                if (draining := await self._plane.draining()) != self._draining:
                    await self._send(dispatcher, session_id, draining)

    async def _send(
        self, dispatcher: DispatcherClient, session_id: str, draining: frozenset[str]
    ) -> None:
        await dispatcher.confirm_overlays(session_id, self._sequence, draining)
        self._draining = draining
        if draining:
            self._is_draining.set()
        else:
            self._is_draining.clear()


class GatewayWatch:
    """Reports and repairs the gateway. Without one, its loops only wait for the next update."""

    def __init__(self, plane: OverlayPlane, clock: Clock) -> None:
        self._plane = plane
        self._clock = clock
        self._updated = asyncio.Event()
        self._has_gateway = asyncio.Event()

    def note_update(self) -> None:
        """Record that an update was applied, which may have started a gateway."""
        self._updated.set()

    async def report(self, dispatcher: DispatcherClient, session_id: str) -> None:
        """Send the first report of a session, and then each changed one."""
        sent: GatewayReport | None = None
        self._updated.clear()
        await self._updated.wait()
        while True:
            self._updated.clear()
            current = await self._plane.gateway_report()
            report = current or GatewayReport()
            if report != sent and await _send_report(dispatcher, session_id, report):
                sent = report
            if current is None and report == sent:
                self._has_gateway.clear()
                await self._updated.wait()
            else:
                self._has_gateway.set()
                await self._clock.sleep(_REPORT_S)

    async def repair(self) -> None:
        """Retry the gateway's failed steps periodically."""
        while True:
            await self._has_gateway.wait()
            await self._clock.sleep(_REPAIR_S)
            await self._plane.repair_gateway()


async def _send_report(
    dispatcher: DispatcherClient, session_id: str, report: GatewayReport
) -> bool:
    """Send a report; return False if it should be sent again."""
    try:
        await dispatcher.report_gateway(session_id, report)
    except Unsupported:
        log.debug("gateway.report_not_supported")  # the leader is of an earlier release
    except SkepError as error:
        log.debug("gateway.report_failed", error=error.message)
        return False
    return True
