"""The items that event sources produce: events, new positions, and gaps where events were lost."""

from __future__ import annotations

import heapq
from collections.abc import Iterable, Iterator
from typing import Literal

from msgspec import Struct
from msgspec.structs import replace

from manager.monitoring.events.core.cursor import CursorTracker, EventPosition
from manager.monitoring.events.core.filters import EventFilter
from manager.state.objects.node import Node
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.events import EventMessage
from skep.api.types.monitoring.cluster_events import GAP, ClusterEvent, ContainerEventBatch
from skep.process.times import SECOND_NS, to_api_time

GapAction = Literal["lost", "unreachable", "unsupported"]

_MAX_CLOCK_SKEW_NS = SECOND_NS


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
    """Return a gap event for a node's container events, or for the Raft log if `node` is None."""
    return ClusterEvent(
        Type=GAP,
        Action=action,
        Attributes={"message": message},
        Node=get_hostname(node),
        NodeID="" if node is None else node.id,
        TimeNano=time_ns,
    )


def get_hostname(node: Node | None) -> str:
    """Return a node's hostname; "" if the node is unknown."""
    return "" if node is None else node.description.Hostname


def _get_time_ns(update: Update) -> int:
    return 0 if update.event is None else update.event.TimeNano


def convert_batch(
    batch: ContainerEventBatch, node: Node, after_ns: int, event_filter: EventFilter
) -> list[Update]:
    """Return the updates for a batch that should begin after the time `after_ns`."""
    events = [_to_cluster_event(message, node) for message in batch.Events]
    selected = [event for event in events if event_filter.matches(event, event.Attributes)]
    if gap := _find_gap(batch, node, after_ns):
        selected.insert(0, gap)
    updates = [Update(event, NodePosition(node.id, event.TimeNano)) for event in selected]
    return [*updates, Update(position=NodePosition(node.id, batch.Until))]


def _find_gap(batch: ContainerEventBatch, node: Node, after_ns: int) -> ClusterEvent | None:
    # Events from before the node joined the cluster are irrelevant, so report no gap for them.
    start_ns = max(after_ns, node.meta.created_ns)
    if batch.LostUntil > start_ns:
        message = (
            f"container events from {to_api_time(start_ns)} to "
            f"{to_api_time(batch.LostUntil)} are lost: "
            "the node's daemon has restarted, or its history has overflowed"
        )
        return build_gap("lost", message, batch.LostUntil, node)
    if batch.Until < after_ns - _MAX_CLOCK_SKEW_NS:
        message = "earlier container events may be lost: the node's clock is behind"
        return build_gap("lost", message, batch.Until, node)
    return None


def _to_cluster_event(message: EventMessage, node: Node) -> ClusterEvent:
    attributes = message.Actor.Attributes
    return ClusterEvent(
        Type="container",
        Action=message.Action,
        ID=message.Actor.ID,
        Attributes=attributes,
        Node=get_hostname(node),
        NodeID=node.id,
        Service=attributes.get("com.docker.swarm.service.name", ""),
        ServiceID=attributes.get("com.docker.swarm.service.id", ""),
        Stack=attributes.get(NAMESPACE_LABEL, ""),
        TimeNano=message.timeNano,
    )
