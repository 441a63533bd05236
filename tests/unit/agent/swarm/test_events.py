"""The cluster's events are republished as the daemon's."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from typing import Any

import pytest

from agent.swarm.events import follow_events
from skep.api.errors import Internal
from tests.fakes.clock import FakeClock
from tests.fakes.manager_api import FakeManagerClient, FakeManagerResponse

NOW_NS = 1_700_000_000_000_000_005
TARGET = (b"GET", b"/cluster/events?since=1700000000.000000005")


class ChunkedResponse(FakeManagerResponse):
    """A response whose chunks split its lines."""

    async def iter_chunks(self) -> AsyncIterator[bytes]:
        for start in range(0, len(self.content), 7):
            yield self.content[start : start + 7]


async def test_events_are_published_across_chunk_boundaries() -> None:
    line = b'{"Type":"node","Action":"update","ID":"%d","Attributes":{"name":"a"}}\n'
    manager = FakeManagerClient({TARGET: ChunkedResponse(200, b"\n" + line % 1 + line % 2)})
    events: list[Any] = []

    def publish(kind: str, action: str, actor: str, attributes: Mapping[str, str], _: str) -> None:
        events.append((kind, action, actor, attributes))

    await follow_events(manager, FakeClock(NOW_NS), publish)

    assert [("node", "update", str(number), {"name": "a"}) for number in (1, 2)] == events


async def test_error_status_raises() -> None:
    manager = FakeManagerClient({TARGET: FakeManagerResponse(503)})

    with pytest.raises(Internal):
        await follow_events(manager, FakeClock(NOW_NS), lambda *_: None)
