"""Nodes and streams for the tests of tunnels."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

from manager.state.objects.node import Node
from skep.api.types.nodes import EngineDescription, NodeDescription, NodeState, NodeStatus
from skep.api.wire_version import VERSION, build_version_plugins


class Stream:
    """A node's response. Without a status, it never arrives."""

    def __init__(self, status, body=b""):
        self._status, self._chunks = status, [b"", body]

    async def read_response(self):
        if not self._status:
            await asyncio.Event().wait()
        return SimpleNamespace(status=self._status)

    async def read(self):
        return self._chunks.pop()

    def close(self):
        pass


def create_node(name, state=NodeState.READY, version=VERSION):
    description = NodeDescription(
        Hostname=name, Engine=EngineDescription(Plugins=build_version_plugins(version))
    )
    return Node(id=name, description=description, status=NodeStatus(State=state))
