"""The items that event sources produce: events, new positions, and gaps where events were lost."""

from __future__ import annotations

import heapq
from collections.abc import Iterable, Iterator
from typing import Literal

from msgspec import Struct
from msgspec.structs import replace

from manager.monitoring.events.core.cursor import CursorTracker, EventPosition
from manager.state.objects.node import Node
from skep.api.types.cluster_events import GAP, ClusterEvent

GapAction = Literal["lost", "unreachable", "unsupported"]


class NodePosition(Struct, frozen=True):
    """A time on a node's clock, up to which its events were read."""

    node_id: str
    time_ns: int


class Update(Struct, frozen=True):
    """An event to deliver, a source's new position, or both."""

    event: ClusterEvent | None = None
    position: EventPosition | NodePosition | None = None


def apply_updates(
    tracker: CursorTracker, sources: Iterable[list[Update]]
) -> Iterator[ClusterEvent]:
    """Yield the events with their cursors, merged by time. Each source keeps its own order."""
    for update in heapq.merge(*sources, key=_get_time_ns):
        event, position = update.event, update.position
        if isinstance(position, NodePosition):
            tracker.advance_node(position.node_id, position.time_ns, has_event=event is not None)
        elif position is not None:
            tracker.log = position
        if event is not None:
            yield replace(event, Cursor=tracker.format())


def build_gap(action: GapAction, message: str, time_ns: int, node: Node | None) -> ClusterEvent:
    """Return a gap in a node's container events; without a node, in the replicated events."""
    return ClusterEvent(
        Type=GAP,
        Action=action,
        Attributes={"message": message},
        Node=get_node_name(node),
        NodeID="" if node is None else node.id,
        TimeNano=time_ns,
    )


def get_node_name(node: Node | None) -> str:
    """Return a node's hostname; "" if the node is unknown."""
    return "" if node is None else node.description.Hostname


def _get_time_ns(update: Update) -> int:
    return 0 if update.event is None else update.event.TimeNano
