"""Add the cluster's events to this node's."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Mapping

import msgspec

from agent.ports.manager_api import ManagerClient, ManagerRequest, ResponseStream
from api.errors import Internal

# Called with type, action, id and attributes.
Publish = Callable[[str, str, str, Mapping[str, str]], None]


class _Told(msgspec.Struct):
    Type: str
    Action: str
    ID: str
    Attributes: dict[str, str]


async def follow_events(manager: ManagerClient, publish: Publish) -> None:
    """Publish the local manager's events until they end. Errors: those of the request."""
    async with manager.send(ManagerRequest(b"GET", b"/cluster/events")) as answer:
        if answer.status != 200:
            raise Internal(f"the manager sends no events: status {answer.status}")
        async for line in _lines(answer):
            if line:
                told = msgspec.json.decode(line, type=_Told)
                publish(told.Type, told.Action, told.ID, told.Attributes)


async def _lines(answer: ResponseStream) -> AsyncIterator[bytes]:
    rest = b""
    async for piece in answer.iter_chunks():
        *lines, rest = (rest + piece).split(b"\n")
        for line in lines:
            yield line
