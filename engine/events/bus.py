"""The event bus: publish events, keep a bounded history, and deliver them to subscribers."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Mapping

import structlog

from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.types.auth.access import AccessScope
from skep.api.types.events import EventActor, EventMessage
from skep.process.clock import Clock
from skep.process.times import SECOND_NS

log = structlog.get_logger(__name__)

_MAX_HISTORY_EVENTS = 2048
_SUBSCRIBER_BACKLOG = 4096
_FORMER_OWNER = "(former)"  # no scope can have a stack of this name


EventCheck = Callable[[EventMessage, str], EventMessage | None]
"""An access filter that returns the redacted event, or None to hide the event.

It takes the event and its owner, which is the stack that the event's object belongs to.
"""


class EventSubscription:
    """One subscriber's queue of events; `EventBus.subscribe` creates it and `close` ends it."""

    def __init__(self, bus: EventBus, limit: int) -> None:
        self._bus = bus
        self._limit = limit
        self._backlog: deque[EventMessage] = deque()
        self._wakeup = asyncio.Event()
        self.dropped = False

    def offer(self, message: EventMessage) -> bool:
        """Queue an event; return False if the backlog is full and the subscriber is dropped."""
        if len(self._backlog) >= self._limit:
            self.dropped = True
            self._wakeup.set()
            return False
        self._backlog.append(message)
        self._wakeup.set()
        return True

    async def next(self) -> list[EventMessage]:
        """Return the events since the last call, oldest first; [] if the subscriber was dropped."""
        while not self._backlog:
            if self.dropped:
                return []
            self._wakeup.clear()
            await self._wakeup.wait()
        batch = list(self._backlog)
        self._backlog.clear()
        return batch

    def close(self) -> None:
        """Unsubscribe. Idempotent."""
        self._bus.unsubscribe(self)


class EventBus:
    """The engine's events, in chronological order. Use it only from the event loop."""

    def __init__(
        self,
        clock: Clock,
        *,
        history: int = _MAX_HISTORY_EVENTS,
        backlog: int = _SUBSCRIBER_BACKLOG,
    ) -> None:
        self._clock = clock
        self._history: deque[tuple[EventMessage, str, str]] = deque(maxlen=history)
        self._subscriptions: dict[EventSubscription, EventCheck | Unrestricted] = {}
        self._max_backlog = backlog
        self._last_ns = 0
        self.history_start_ns = clock.now_ns() - 1
        """The history is complete for events after this time."""
        self.find_scope: Callable[[str], AccessScope | None] = lambda _: None
        """Returns the access scope of a stack."""

    @property
    def listener_count(self) -> int:
        """The number of subscribers, shown by `docker info`."""
        return len(self._subscriptions)

    def now_ns(self) -> int:
        """Return the current time of the clock that timestamps events."""
        return self._clock.now_ns()

    def checkpoint(self) -> int:
        """Return a time that is no earlier than any past event, and before all future events."""
        self._last_ns = max(self._clock.now_ns(), self._last_ns)
        return self._last_ns

    def publish(
        self,
        kind: str,
        action: str,
        actor_id: str,
        attributes: Mapping[str, str],
        owner: str = "",
        scope: str = "local",
    ) -> None:
        """Publish an event to all subscribers; never blocks, never raises.

        Timestamps increase strictly, so a client that resumes with `since` after its last event
        cannot repeat or miss an event because two events share a timestamp.
        """
        self._last_ns = max(self._clock.now_ns(), self._last_ns + 1)
        message = EventMessage(
            Type=kind,
            Action=action,
            Actor=EventActor(actor_id, dict(attributes)),
            scope=scope,
            time=self._last_ns // SECOND_NS,
            timeNano=self._last_ns,
        )
        if self._history and len(self._history) == self._history.maxlen:
            self.history_start_ns = self._history[0][0].timeNano
        access_scope = self.find_scope(owner) if owner else None
        self._history.append((message, owner, access_scope.identity if access_scope else ""))
        for subscription, check in list(self._subscriptions.items()):
            visible_event = message if check is UNRESTRICTED else check(message, owner)
            if visible_event is not None and not subscription.offer(visible_event):
                log.warning("events.listener_dropped", backlog=self._max_backlog)
                self.unsubscribe(subscription)

    def history(
        self, since_ns: int | None, until_ns: int | None, check: EventCheck | Unrestricted
    ) -> list[EventMessage]:
        """Return the retained events from `since_ns` to `until_ns`, inclusive, oldest first."""
        events = (
            message if check is UNRESTRICTED else check(message, self._get_owner(stack, scope_id))
            for message, stack, scope_id in self._history
            if (since_ns is None or message.timeNano >= since_ns)
            and (until_ns is None or message.timeNano <= until_ns)
        )
        return [event for event in events if event is not None]

    def _get_owner(self, stack: str, scope_id: str) -> str:
        """Return the owner of a past event, which does not follow its stack to another scope."""
        scope = self.find_scope(stack)
        is_inherited = scope and scope.has_inherited(stack) and scope.identity != scope_id
        return _FORMER_OWNER if is_inherited else stack

    def subscribe(self, check: EventCheck | Unrestricted) -> EventSubscription:
        """Return a subscription to all events published after this call."""
        subscription = EventSubscription(self, self._max_backlog)
        self._subscriptions[subscription] = check
        return subscription

    def unsubscribe(self, subscription: EventSubscription) -> None:
        """Remove a subscription. Idempotent."""
        self._subscriptions.pop(subscription, None)
