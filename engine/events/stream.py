"""Deliver past and new events: as a stream to a client, or in batches to a manager."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterable
from contextlib import closing, suppress

import msgspec

from engine.core.event_filters import EventFilters, compile_filters
from engine.events.bus import EventBus, EventCheck, EventSubscription
from skep.api.access.unrestricted import Unrestricted
from skep.api.errors import InvalidArgument
from skep.api.types.events import EventMessage
from skep.api.types.monitoring.cluster_events import KEEPALIVE_S, ContainerEventBatch
from skep.process.clock import Clock
from skep.process.times import SECOND_NS

_ENCODER = msgspec.json.Encoder()
_TYPES_WITH_LEGACY_FIELDS = frozenset({"container", "image"})

_BATCH_DELAY_S = 0.02


class EventQuery(msgspec.Struct, frozen=True, kw_only=True):
    """The parameters of `GET /events`; times are nanoseconds since the epoch, or None.

    `legacy` adds the `status`, `id` and `from` fields of API versions before 1.52.
    `is_json_seq` prefixes each line with a record separator (JSON text sequences, RFC 7464).
    `hide_image_create` omits the image `create` events, which API 1.46 added.
    `check` drops events and redacts values that the client is not allowed to see.
    """

    since_ns: int | None = None
    until_ns: int | None = None
    filters: EventFilters
    legacy: bool = False
    is_json_seq: bool = False
    hide_image_create: bool = False
    check: EventCheck | Unrestricted


class EventStream:
    """Streams events as JSON lines: past events from `since`, then live events up to `until`.

    Setting either bound replays the history. If `until` is in the past, only past events are sent.
    The constructor subscribes and reads the history atomically, before the response headers are
    sent, so no event is lost or duplicated. The stream ends if the client falls too far behind.
    Close it with `aclose`.

    Errors:  InvalidArgument if `since` is after `until`.
    """

    def __init__(self, bus: EventBus, clock: Clock, query: EventQuery) -> None:
        _check_range(query)
        self._clock = clock
        self._query = query
        self._matches = compile_filters(query.filters)
        self._history: list[EventMessage] = []
        if query.since_ns is not None or query.until_ns is not None:
            self._history = bus.history(query.since_ns, query.until_ns, query.check)
        self._subscription = bus.subscribe(query.check)

    def __aiter__(self) -> EventStream:
        return self

    async def __anext__(self) -> bytes:
        batch, self._history = self._history, []
        while True:
            if selected := [message for message in batch if self._is_selected(message)]:
                return _encode(selected, self._query)
            batch = await _next_batch(self._subscription, self._clock, self._query.until_ns)
            if not batch:
                raise StopAsyncIteration

    async def aclose(self) -> None:
        """Unsubscribe. Idempotent."""
        self._subscription.close()

    def _is_selected(self, message: EventMessage) -> bool:
        is_image_create = (message.Type, message.Action) == ("image", "create")
        return self._matches(message) and not (is_image_create and self._query.hide_image_create)


def _check_range(query: EventQuery) -> None:
    since, until = query.since_ns, query.until_ns
    if since is not None and until is not None and since > until:
        msg = (
            f"`since` time ({since // SECOND_NS}) cannot be after "
            f"`until` time ({until // SECOND_NS})"
        )
        raise InvalidArgument(msg)


async def _next_batch(
    subscription: EventSubscription, clock: Clock, until_ns: int | None
) -> list[EventMessage]:
    """Return the next events up to `until`; [] at the end of the stream."""
    if until_ns is None:
        return await subscription.next()
    remaining_s = (until_ns - clock.now_ns()) / SECOND_NS
    if remaining_s <= 0:
        return []
    try:
        async with asyncio.timeout(remaining_s):
            batch = await subscription.next()
    except TimeoutError:
        return []
    return [message for message in batch if message.timeNano <= until_ns]


def _encode(messages: Iterable[EventMessage], query: EventQuery) -> bytes:
    if query.legacy:
        messages = map(_with_legacy_fields, messages)
    lines = _ENCODER.encode_lines(messages)
    if not query.is_json_seq:
        return lines
    return b"".join(b"\x1e" + line for line in lines.splitlines(keepends=True))


def _with_legacy_fields(message: EventMessage) -> EventMessage:
    if message.Type not in _TYPES_WITH_LEGACY_FIELDS:
        return message
    legacy_fields: dict[str, str] = {"status": message.Action, "id": message.Actor.ID}
    image = message.Actor.Attributes.get("image")
    if message.Type == "container" and image:
        legacy_fields["from_"] = image
    return msgspec.structs.replace(message, **legacy_fields)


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
