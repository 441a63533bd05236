"""Convert connection counts to and from heartbeat messages.

During a rollout, each node counts the connections that it opened to a task's port (`begun`), and
how many of them were refused or got no response.
"""

from __future__ import annotations

from protos.skep.v1 import dispatcher_pb2 as wire
from skep.api.types.deploys.connections import ConnectionCount, ConnectionCounts


def to_wire(counts: ConnectionCounts | None) -> wire.ConnectionCounts | None:
    """Convert a node's connection counts to a message; None if the node collects no counts."""
    if counts is None:
        return None
    return wire.ConnectionCounts(
        counts=[
            wire.ConnectionCount(
                task_id=task_id,
                port=port,
                begun=count.begun,
                refused=count.refused,
                unanswered=count.unanswered,
            )
            for (task_id, port), count in counts.items()
        ]
    )


def from_wire(request: wire.HeartbeatRequest) -> ConnectionCounts | None:
    """Return the connection counts in a heartbeat; None if the node collects no counts."""
    if not request.HasField("connections"):
        return None
    return {
        (count.task_id, count.port): ConnectionCount(count.begun, count.refused, count.unanswered)
        for count in request.connections.counts
    }
