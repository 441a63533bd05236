"""Check the release that a node runs, in a cluster that is upgraded one node at a time."""

from __future__ import annotations

from typing import Final

from manager.state.objects.node import Node
from skep.api.types.nodes import has_engine
from skep.api.wire_version import supported_version

_WIRE_VERSION_OF_0_4: Final = 3
_WIRE_VERSION_OF_0_5: Final = 4


def has_engine_0_4(node: Node) -> bool:
    """Return whether a node runs an engine of release 0.4.0 or later."""
    description = node.description
    return has_engine(description) and supported_version(description) >= _WIRE_VERSION_OF_0_4


def has_engine_0_5(node: Node) -> bool:
    """Return whether a node runs an engine of release 0.5.0 or later."""
    description = node.description
    return has_engine(description) and supported_version(description) >= _WIRE_VERSION_OF_0_5
