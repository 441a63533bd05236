"""Republish the cluster's events as events of this node."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Mapping

import msgspec

from agent.swarm.ports.manager import LocalManagerClient, ManagerRequest, ResponseStream
from skep.api.errors import Internal
from skep.process.clock import Clock
from skep.process.times import SECOND_NS

# Called with type, action, id, attributes and owner.
Publish = Callable[[str, str, str, Mapping[str, str], str], None]


class _ClusterEvent(msgspec.Struct):
    Type: str
    Action: str
    ID: str
    Attributes: dict[str, str]
    Owner: str = ""


async def follow_events(manager: LocalManagerClient, clock: Clock, publish: Publish) -> None:
    """Republish the local manager's events from now until the stream ends. Errors: SkepError."""
    # A manager that has just started may read this request only after a later write.
    target = b"/cluster/events?since=%d.%09d" % divmod(clock.now_ns(), SECOND_NS)
    async with manager.send(ManagerRequest(b"GET", target)) as response:
        if response.status != 200:
            raise Internal(f"cannot subscribe to the manager's events: status {response.status}")
        async for line in _iter_lines(response):
            if line:
                event = msgspec.json.decode(line, type=_ClusterEvent)
                publish(event.Type, event.Action, event.ID, event.Attributes, event.Owner)


async def _iter_lines(response: ResponseStream) -> AsyncIterator[bytes]:
    partial_line = b""
    async for chunk in response.iter_chunks():
        *lines, partial_line = (partial_line + chunk).split(b"\n")
        for line in lines:
            yield line
