"""The dispatcher session of a standalone manager, which has no agent.

The session only keeps the manager's node in the state "ready"; the node runs no tasks.
"""

from __future__ import annotations

import platform
import socket
from collections.abc import AsyncIterator, Callable

import msgspec
import structlog

from protos.skep.v1.dispatcher_pb2 import ApiValue, HeartbeatRequest, SessionMessage, SessionRequest
from skep.api.errors import SkepError, Unavailable
from skep.api.types.nodes import NO_ENGINE, EngineDescription, NodeDescription, Platform
from skep.api.wire_version import build_version_plugins
from skep.process.backoff import Backoff
from skep.process.clock import Clock
from skep.process.tasks import wait_first
from skep.process.version import installed_version
from skep.transport.channel import Channel, Stub

log = structlog.get_logger(__name__)

_BACKOFF = Backoff(initial_s=0.2, max_s=5.0)
_FIXED_JITTER = 0.5
# Heartbeats are sent after this fraction of the heartbeat period, so that they are never late.
_HEARTBEAT_FRACTION = 0.8


class NodeSession:
    """Registers this manager's node with the leader; reconnects whenever the session ends.

    own_address:         this manager's address, where each search for the leader starts.
    on_renewal_request:  called when the leader requests a renewal of the certificate.
    """

    def __init__(
        self,
        own_address: str,
        open_channel: Callable[[str], Channel],
        on_renewal_request: Callable[[], None],
        clock: Clock,
    ) -> None:
        self._own_address = own_address
        self._open_channel = open_channel
        self._on_renewal_request = on_renewal_request
        self._clock = clock

    async def run(self) -> None:
        """Keep a session open until cancelled."""
        failures = 0
        address = self._own_address
        while True:
            try:
                address = await self._run_session(address)
            except SkepError as error:
                log.debug("session.ended", address=address, reason=error.message)
                address = self._own_address
            failures = 0 if address != self._own_address else failures + 1
            await self._clock.sleep(_BACKOFF.delay_s(failures, _FIXED_JITTER) if failures else 0)

    async def _run_session(self, address: str) -> str:
        """Run one session until it ends; return the address to connect to next.

        Errors:  Unavailable and its subclasses when the session or the connection ends.
        """
        async with self._open_channel(address) as channel:
            stub = Stub(channel, "skep.v1.Dispatcher")
            call = stub.Session(SessionRequest(description=_describe_node()))
            try:
                messages = aiter(call)
                first_message = await anext(messages, None)
                if first_message is None:
                    raise Unavailable("the session ended before it began")
                if first_message.HasField("leader"):
                    return str(first_message.leader.address)
                self._on_message(first_message)
                await wait_first(
                    self._receive(messages), self._send_heartbeats(stub, first_message)
                )
            finally:
                call.cancel()
        return self._own_address

    async def _receive(self, messages: AsyncIterator[SessionMessage]) -> None:
        async for message in messages:
            self._on_message(message)

    def _on_message(self, message: SessionMessage) -> None:
        if message.renew_certificate:
            self._on_renewal_request()

    async def _send_heartbeats(self, stub: Stub, first_message: SessionMessage) -> None:
        period_s = first_message.heartbeat_period_ms / 1000
        while True:
            await self._clock.sleep(period_s * _HEARTBEAT_FRACTION)
            request = HeartbeatRequest(
                session_id=first_message.session_id, time_ms=self._clock.now_ns() // 1_000_000
            )
            response = await stub.Heartbeat(request, timeout=period_s)
            period_s = response.period_ms / 1000


def _describe_node() -> ApiValue:
    description = NodeDescription(
        Hostname=socket.gethostname(),
        Platform=Platform(platform.machine(), "linux"),
        Engine=EngineDescription(
            EngineVersion=installed_version(), Plugins=[*build_version_plugins(), NO_ENGINE]
        ),
    )
    return ApiValue(version=1, msgpack=msgspec.msgpack.encode(description))
