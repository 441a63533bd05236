"""Notice an HTTP gateway that hangs, long before its own calls time out."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Final

from agent.health.diagnosis import NoAnswer, expire
from skep.api.types.node_health import NodeProblem
from skep.process.clock import Clock
from skep.process.tasks import wait_first

_TIMEOUT_S: Final = 5.0
_SILENT: Final = NodeProblem(
    reason="gateway-silent",
    message="its HTTP gateway (HAProxy) hangs: `kill -9` its processes, and it starts again",
)


async def check_gateway(ask: Callable[[], Awaitable[object]], clock: Clock) -> list[NodeProblem]:
    """Return a problem if `ask`, a call to the gateway, does not return."""
    try:
        await wait_first(ask(), expire(clock, _TIMEOUT_S))
    except NoAnswer:
        return [_SILENT]
    return []
