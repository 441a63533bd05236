"""Stream container events to a manager in batches, each with the time range that it covers."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import closing, suppress

import msgspec

from engine.events.bus import EventBus, EventCheck
from skep.api.access.unrestricted import Unrestricted
from skep.api.types.cluster_events import KEEPALIVE_S, ContainerEventBatch
from skep.process.clock import Clock

_BATCH_DELAY_S = 0.02


async def stream_batches(
    bus: EventBus,
    clock: Clock,
    after_ns: int,
    *,
    include_execs: bool,
    check: EventCheck | Unrestricted,
) -> AsyncIterator[bytes]:
    """Yield batches as JSON lines: first the history after `after_ns`, then new events.

    Every batch is read from the bus's history, so a slow reader needs no queue. If events were
    evicted before it read them, the batch reports the gap in `LostUntil`.
    """
    keepalive_due_s = clock.now_s()
    while True:
        batch = read_batch(bus, after_ns, include_execs=include_execs, check=check)
        after_ns = batch.Until
        with closing(bus.subscribe(check)) as subscription:
            if not (batch.Events or batch.LostUntil or clock.now_s() >= keepalive_due_s):
                with suppress(TimeoutError):
                    async with asyncio.timeout(keepalive_due_s - clock.now_s()):
                        await subscription.next()
                continue
        yield msgspec.json.encode(batch) + b"\n"
        keepalive_due_s = clock.now_s() + KEEPALIVE_S
        await clock.sleep(_BATCH_DELAY_S)


def read_batch(
    bus: EventBus, after_ns: int, *, include_execs: bool, check: EventCheck | Unrestricted
) -> ContainerEventBatch:
    """Return the container events from the history that are later than `after_ns`."""
    events = [
        event
        for event in bus.history(after_ns + 1, None, check)
        if event.Type == "container" and (include_execs or not event.Action.startswith("exec_"))
    ]
    lost_until_ns = bus.history_start_ns if bus.history_start_ns > after_ns else 0
    return ContainerEventBatch(Events=events, Until=bus.checkpoint(), LostUntil=lost_until_ns)
