"""Convert a node's batches of container events into updates."""

from __future__ import annotations

from manager.monitoring.events.core.filters import EventFilter
from manager.monitoring.events.core.updates import NodePosition, Update, build_gap, get_node_name
from manager.state.objects.node import Node
from skep.api.types.cluster_events import ClusterEvent, ContainerEventBatch
from skep.api.types.events import EventMessage
from skep.api.types.stacks import NAMESPACE_LABEL
from skep.process.times import SECOND_NS, to_api_time

_MAX_CLOCK_SKEW_NS = SECOND_NS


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
    # Events from before the node joined are not the cluster's, so their loss is no gap.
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
        Node=get_node_name(node),
        NodeID=node.id,
        Service=attributes.get("com.docker.swarm.service.name", ""),
        ServiceID=attributes.get("com.docker.swarm.service.id", ""),
        Stack=attributes.get(NAMESPACE_LABEL, ""),
        TimeNano=message.timeNano,
    )
