"""A manager's part of `docker info`."""

from __future__ import annotations

import pytest
from msgspec import UNSET

from manager.swarm.inspect import TWO_MANAGERS_WARNING, describe_swarm
from tests.fakes.small_cluster import small_cluster


@pytest.mark.parametrize(
    ("managers", "warnings"), [(1, UNSET), (2, [TWO_MANAGERS_WARNING]), (3, UNSET)]
)
async def test_two_managers_cause_a_warning(managers: int, warnings: object) -> None:
    """Two managers tolerate no failure, and double the number of machines that can fail."""
    async with small_cluster(managers=managers) as cluster:
        assert warnings == (await describe_swarm(cluster.env)).Warnings


async def test_missing_leader_is_an_error() -> None:
    async with small_cluster() as cluster:
        assert (await describe_swarm(cluster.env)).Error == ""
        assert "not have a leader" in (await describe_swarm(cluster.env, has_leader=False)).Error
