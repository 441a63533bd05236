"""Classify HTTP requests into lanes with separate queues, so no lane can starve the others."""

from __future__ import annotations

from enum import StrEnum
from typing import Final

from skep.api.access.operation import AccessLevel, Operation, Server, Transfer


class Lane(StrEnum):
    """A kind of request. The value names its queue in metrics and messages."""

    STATUS = "status requests"
    """Status and health requests, which are needed to diagnose an overload."""
    RELIEF = "updates and removals"
    """Updates and removals that can reduce load, and the inspect calls that precede them."""
    PUBLIC = "logins"
    """Unauthenticated requests, which anyone can send."""
    LIST = "lists"
    """List requests, whose cost grows with the number of objects."""
    STREAM = "streams"
    ORDINARY = "requests"


_LANES: Final = {
    **dict.fromkeys(
        ("ClusterOverview", "ClusterStatus", "SystemInfo", "HealthLive", "HealthReady", "Metrics"),
        Lane.STATUS,
    ),
    **dict.fromkeys(
        ("ServiceInspect", "ServiceUpdate", "ServiceDelete", "NodeInspect", "NodeUpdate"),
        Lane.RELIEF,
    ),
}


def choose_lane(operation: Operation | None) -> Lane:
    """Return the lane of an operation; None stands for an unknown route."""
    if operation is None:
        return Lane.ORDINARY
    if (lane := _LANES.get(operation.name)) is not None:
        return lane
    if operation.transfer is not Transfer.BUFFERED:
        return Lane.STREAM
    if operation.level is AccessLevel.PUBLIC:
        return Lane.PUBLIC
    is_local_list = operation.action == "list" and Server.MANAGER in operation.server
    return Lane.LIST if is_local_list else Lane.ORDINARY
