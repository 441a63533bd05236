"""Read service and task logs on any manager, from the leader's log broker."""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Mapping
from contextlib import aclosing

from manager.logs.broker import LogBroker
from manager.logs.core.selection import LogSelector
from manager.logs.subscription import LogChunk
from protos.log_options import kept_to_wire, positions_from_wire, positions_to_wire, to_wire
from protos.skep.v1.logs_pb2 import LogsRequest
from skep.api.errors import Unavailable
from skep.api.frames import Stream, pack_frame
from skep.api.swarm_errors import NoLeader
from skep.api.types.monitoring.logs import LogOptions, LogPosition
from skep.process.backoff import Backoff
from skep.transport.channel import Channel, Stub

# How long a reader in follow mode waits for a new leader.
_LEADER_TIMEOUT_S = 20.0
# A connection that lasted this long resets the failure count, even if it carried no output.
_STABLE_AFTER_S = 5.0
_BACKOFF = Backoff(initial_s=0.1, max_s=1.0)


class LeaderLogs:
    """Implements `ClusterLogs`: uses the local broker on the leader, and gRPC on a follower.

    In follow mode, reading resumes on a new leader from the last received position.
    """

    def __init__(
        self,
        broker: Callable[[], LogBroker | None],
        leader_address: Callable[[], str | None],
        open_channel: Callable[[str], Channel],
    ) -> None:
        self._broker = broker
        self._leader_address = leader_address
        self._open_channel = open_channel

    async def read(self, selector: LogSelector, options: LogOptions) -> AsyncIterator[bytes]:
        """Yield the output of the leader's broker.

        Errors:  NoLeader, Unavailable, before the first output; later errors go into the stream.
        """
        positions: dict[str, LogPosition] = {}
        now_s = asyncio.get_running_loop().time
        failures, failing_since_s, has_started = 0, 0.0, False
        started_ns = time.time_ns()
        while True:
            started_s = now_s()
            try:
                chunks = self._read_from_leader(selector, options, positions)
                async with aclosing(chunks):
                    async for chunk in chunks:
                        failures, has_started = 0, True
                        positions.update(chunk.positions)
                        yield chunk.data
                    return
            except Unavailable as error:
                if now_s() - started_s > _STABLE_AFTER_S:
                    failures = 0
                failing_since_s = failing_since_s if failures else now_s()
                if not options.follow or now_s() - failing_since_s > _LEADER_TIMEOUT_S:
                    if not has_started:
                        raise
                    text = f"Error grabbing logs: {error.message}\n"
                    yield pack_frame(Stream.SYSTEM, text.encode())
                    return
            failures += 1
            if has_started:
                selector = selector.for_resumption(started_ns)
            await asyncio.sleep(_BACKOFF.delay_s(failures, 0.0))

    async def _read_from_leader(
        self, selector: LogSelector, options: LogOptions, positions: Mapping[str, LogPosition]
    ) -> AsyncGenerator[LogChunk, None]:
        """Yield the output of the current leader's broker. Errors: NoLeader, Unavailable."""
        broker = self._broker()
        if broker is not None:
            async with aclosing(broker.read(selector, options, positions)) as chunks:
                async for chunk in chunks:
                    yield chunk
            return
        address = self._leader_address()
        if address is None:
            raise NoLeader
        request = LogsRequest(
            options=to_wire(options),
            service_ids=sorted(selector.service_ids),
            task_ids=sorted(selector.task_ids),
            positions=positions_to_wire(positions),
            kept=kept_to_wire(selector.kept),
            kept_node_ids=sorted(selector.kept_node_ids),
        )
        async with self._open_channel(address) as channel:
            async for message in Stub(channel, "skep.v1.Logs").Read(request):
                yield LogChunk(message.data, positions_from_wire(message.positions))
