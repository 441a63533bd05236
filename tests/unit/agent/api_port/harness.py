"""Create the API's TLS port for tests."""

from __future__ import annotations

from pathlib import Path

from agent.api_port.port import ApiPort, ApiPortEnv
from tests.fakes.clock import FakeClock


def create_port(
    path=Path("/nonexistent/api-port.json"), clock=None, *, has_own_tls=False, chain=""
):
    async def find_blocking_chain(_port):
        return chain

    return ApiPort(
        ApiPortEnv(path, has_own_tls, clock or FakeClock(), lambda: 0.0, find_blocking_chain)
    )
