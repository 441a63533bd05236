"""Updates name the version that they change."""

from __future__ import annotations

import pytest

from tests.support.api_harness import ApiHarness


@pytest.mark.parametrize(
    ("target", "noun"),
    [("/nodes/m1/update", "node"), ("/swarm/update", "swarm"), ("/services/x/update", "service")],
)
@pytest.mark.parametrize("version", ["", "?version=", "?version=-1", "?version=x"])
async def test_update_without_a_version_is_refused(
    api: ApiHarness, target: str, noun: str, version: str
) -> None:
    status, message = await api.expect_error("POST", f"{target}{version}", {})

    assert (status, message.startswith(f"invalid {noun} version '")) == (400, True)
