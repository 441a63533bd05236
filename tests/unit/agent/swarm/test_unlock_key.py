"""The daemon fetches the unlock key from its local manager."""

from __future__ import annotations

import pytest

from agent.swarm.unlock import fetch_unlock_key
from skep.api.errors import Unavailable
from tests.fakes.manager_api import FakeManagerClient, FakeManagerResponse


def manager(response: FakeManagerResponse) -> FakeManagerClient:
    """Return a local manager with this response."""
    return FakeManagerClient({(b"GET", b"/swarm/unlockkey"): response})


async def test_unlock_key_is_returned() -> None:
    response = FakeManagerResponse(200, b'{"UnlockKey":"SWMKEY-1-x"}')

    assert await fetch_unlock_key(manager(response)) == "SWMKEY-1-x"


@pytest.mark.parametrize(
    "response",
    [
        FakeManagerResponse(503, b'{"message":"Swarm is encrypted"}'),
        FakeManagerResponse(200, b'{"UnlockKey":""}'),
        FakeManagerResponse(200, b"<html>"),
        FakeManagerResponse(200, b""),
    ],
    ids=["locked", "no-lock", "nonsense", "empty"],
)
async def test_response_without_key_raises_unavailable(response: FakeManagerResponse) -> None:
    with pytest.raises(Unavailable):
        await fetch_unlock_key(manager(response))
