"""A reader's request for the event stream."""

from __future__ import annotations

from dataclasses import dataclass

from manager.monitoring.events.core.cursor import Cursor
from manager.monitoring.events.core.filters import EventFilter
from skep.api.access.principal import Principal


@dataclass(frozen=True, slots=True, kw_only=True)
class StreamQuery:
    """The start and the filters of a stream. Without `follow`, it ends after the history."""

    start: Cursor
    event_filter: EventFilter
    follow: bool
    principal: Principal
