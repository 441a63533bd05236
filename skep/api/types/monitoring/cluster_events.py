"""The cluster's event stream, and the batches in which nodes deliver their containers' events."""

from __future__ import annotations

from typing import Final

from msgspec import Struct, field

from skep.api.types.events import EventMessage

KEEPALIVE_S: Final = 5.0
"""Keepalive interval of the cluster event stream and of each node's stream of event batches."""

GAP: Final = "gap"
"""The type of an event that reports missing events. It passes every filter."""

BOOKMARK: Final = "bookmark"
"""The type of an event with only a cursor. Its action is `progress`, or `end` at end of stream."""


class ClusterEvent(Struct, frozen=True, kw_only=True):
    """An event about a cluster object, task or container, or a `GAP` or `BOOKMARK` event.

    Cursor resumes the stream after this event. Node, Service and Stack are names; they and the ids
    are empty where they do not apply.
    """

    Type: str
    Action: str
    ID: str = ""
    Attributes: dict[str, str] = field(default_factory=dict)
    Node: str = ""
    NodeID: str = ""
    Service: str = ""
    ServiceID: str = ""
    Stack: str = ""
    TimeNano: int
    Cursor: str = ""


class ContainerEventBatch(Struct, frozen=True, kw_only=True):
    """A node's container events since the previous batch.

    Until is the end of the period that the batch covers, according to the node's clock. A nonzero
    LostUntil means that the node has dropped its events up to that time.
    """

    Events: list[EventMessage]
    Until: int
    LostUntil: int = 0
