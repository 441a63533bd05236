"""A link whose encoded messages go to functions of the test."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from contextlib import aclosing

from agent.hooks import Hooks
from agent.link.link import Link
from agent.swarm.node_features import NodeFeatures
from protos.call import Method
from protos.calls import METHODS
from skep.api.errors import Unsupported
from skep.process.supervisor import LoopSupervisor
from tests.fakes.clock import FakeClock


class FakeConnection:
    """Implements `Connection`. A row without a handler is refused, as by an older manager."""

    def __init__(self, handlers: Mapping[Method, Callable]) -> None:
        self._handlers = handlers

    async def call(self, path, request, timeout_s):
        row, handler = self._find(path)
        return row.encode_response(await handler(row.decode_request(request)))

    async def watch(self, path, request):
        row, handler = self._find(path)
        async with aclosing(handler(row.decode_request(request))) as responses:
            async for response in responses:
                yield row.encode_response(response)

    async def upload(self, path, requests):
        row, handler = self._find(path)
        return row.encode_response(await handler(row.decode_request(r) async for r in requests))

    async def close(self):
        """Do nothing: there is no socket."""

    def _find(self, path):
        if (row := METHODS[path]) not in self._handlers:
            raise Unsupported(f"the manager has no method {path!r}")
        return row, self._handlers[row]


def fake_link(handlers, clock=None, session_id="s", *, is_relayed=False) -> Link:
    """Return the link of a session, without jitter."""
    return Link(FakeConnection(handlers), clock or FakeClock(), lambda: 0.0, session_id, is_relayed)


def start_loops(*groups) -> list[asyncio.Future]:
    """Start named loops without a supervisor, so that the test sees their errors."""
    return [asyncio.ensure_future(loop()) for loops in groups for loop in loops.values()]


async def supervise(link: Link, loops) -> None:
    """Run session loops as a node does, with restarts, until cancelled."""
    features = NodeFeatures([Hooks(session_loops=lambda _link: loops)], LoopSupervisor(link.clock))
    (work,) = features.start_session(link)
    await work
