"""Report the state of this node's HTTP gateway to the managers, and detect when it hangs.

Reports carry request counts and problems. Acknowledgements of overlay updates list the draining
tasks: tasks that were removed from the gateway but still have requests in flight.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

import structlog

from agent.health.diagnosis import NoAnswer, raise_after
from agent.link.link import Link
from agent.overlay.data_plane import OverlayDataPlane
from protos import calls
from protos.overlay import report_to_wire
from protos.skep.v1.overlay_pb2 import ConfirmRequest, ReportRequest
from skep.api.errors import SkepError
from skep.api.types.monitoring.node_health import NodeProblem
from skep.api.types.networking.gateway import GatewayReport
from skep.process.clock import Clock
from skep.process.tasks import wait_first

log = structlog.get_logger(__name__)

_DRAIN_POLL_S = 0.1
_REPORT_INTERVAL_S = 0.5
_REPAIR_INTERVAL_S = 2.0

_HANG_TIMEOUT_S: Final = 5.0
_HUNG_GATEWAY_PROBLEM: Final = NodeProblem(
    reason="gateway-silent",
    message="its HTTP gateway (HAProxy) does not answer: Skep restarts a gateway that hangs. If "
    "the problem persists, check the node's load",
)


class UpdateAcknowledger:
    """Acknowledges overlay updates, and lists the draining tasks that have in-flight requests."""

    def __init__(self, data_plane: OverlayDataPlane, clock: Clock) -> None:
        self._data_plane = data_plane
        self._clock = clock
        self._sequence = 0
        self._draining: frozenset[str] = frozenset()
        self._is_draining = asyncio.Event()
        # Serializes acknowledgements, so that a stale list of draining tasks never arrives last.
        self._lock = asyncio.Lock()

    async def confirm(self, link: Link, sequence: int) -> None:
        """Acknowledge updates up to this sequence number. Errors: SkepError if the RPC fails."""
        async with self._lock:
            self._sequence = sequence
            await self._send(link, await self._data_plane.list_draining_tasks())

    async def reset(self) -> None:
        """Stop resending the last acknowledgement, because a new stream restarts the sequence."""
        async with self._lock:
            self._is_draining.clear()

    async def watch_draining_tasks(self, link: Link) -> None:
        """Resend the last acknowledgement whenever the set of draining tasks changes."""
        while True:
            await self._is_draining.wait()
            await self._clock.sleep(_DRAIN_POLL_S)
            async with self._lock:
                if not self._is_draining.is_set():
                    continue
                if (draining := await self._data_plane.list_draining_tasks()) != self._draining:
                    await self._send(link, draining)

    async def _send(self, link: Link, draining: frozenset[str]) -> None:
        request = ConfirmRequest(
            session_id=link.session_id, sequence=self._sequence, draining=sorted(draining)
        )
        await link.call(calls.CONFIRM_OVERLAYS, request)
        self._draining = draining
        if draining:
            self._is_draining.set()
        else:
            self._is_draining.clear()


class GatewayMonitor:
    """Sends gateway reports and retries failed gateway operations, if the node has a gateway."""

    def __init__(self, data_plane: OverlayDataPlane, clock: Clock) -> None:
        self._data_plane = data_plane
        self._clock = clock
        self._updated = asyncio.Event()
        self._is_current = asyncio.Event()
        self._may_have_gateway = asyncio.Event()

    def record_update(self) -> None:
        """Record that an update was applied, which may have started a gateway."""
        self._updated.set()
        self._is_current.set()
        self._may_have_gateway.set()

    def begin_session(self) -> None:
        """Hold back the report until the session's first update has been applied."""
        self._is_current.clear()

    async def report(self, link: Link) -> None:
        """Send the gateway report at the start of a session, and whenever the report changes."""
        has_gateway = False

        async def build() -> ReportRequest:
            nonlocal has_gateway
            self._updated.clear()
            report = await self._data_plane.gateway_report()
            has_gateway = report is not None
            return report_to_wire(link.session_id, report or GatewayReport())

        async def wait_for_change(_sent: ReportRequest) -> None:
            await (self._clock.sleep(_REPORT_INTERVAL_S) if has_gateway else self._updated.wait())

        await self._is_current.wait()
        await link.report(calls.REPORT_GATEWAY, build, wait_for_change)

    async def repair(self) -> None:
        """Periodically retry the gateway operations that have failed."""
        while True:
            await self._may_have_gateway.wait()
            await self._clock.sleep(_REPAIR_INTERVAL_S)
            self._may_have_gateway.clear()
            try:
                # The report is not sent, but building it makes the gateway detect problems.
                if await self._data_plane.gateway_report() is not None:
                    self._may_have_gateway.set()
                    await self._data_plane.repair_gateway()
            except SkepError as error:
                log.warning("gateway.not_repaired", error=error.message)
                self._may_have_gateway.set()


async def check_gateway(query: Callable[[], Awaitable[object]], clock: Clock) -> list[NodeProblem]:
    """Query the gateway, and return a problem if the query times out."""
    try:
        await wait_first(query(), raise_after(clock, _HANG_TIMEOUT_S))
    except NoAnswer:
        return [_HUNG_GATEWAY_PROBLEM]
    return []
