"""The findings about slow links between managers, and about frequent elections."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.monitoring.overview.core.cluster import ManagerLink, check_manager_links
from manager.state.core.transaction import Transaction
from skep.api.types.swarm import RaftConfig
from tests.fakes.small_cluster import small_cluster

RAISE = "skep cluster update --election-tick 50"


@pytest.mark.parametrize(
    ("link", "election_tick", "expected"),
    [
        (ManagerLink("m2", round_trip_s=0.09), 10, []),
        (ManagerLink("m2", round_trip_s=0.15), 10, [("manager-link-slow", RAISE)]),
        (ManagerLink("m2", round_trip_s=0.15), 50, []),
        (
            ManagerLink("m2", is_saturated=True),
            10,
            [("manager-link-saturated", "skep cluster status")],
        ),
        (ManagerLink("m2", step_down_ages_s=[200, 90, 5]), 10, [("frequent-elections", RAISE)]),
        (ManagerLink("m2", step_down_ages_s=[400, 90, 5]), 10, []),
        (ManagerLink("m2", step_down_ages_s=[200, 90, 31]), 10, []),
    ],
)
async def test_finding_lasts_until_the_link_heals_or_the_time_out_fits(
    link: ManagerLink, election_tick: int, expected: list[tuple[str, str]]
) -> None:
    def set_tick(tx: Transaction) -> None:
        (stored,) = tx.clusters
        spec = replace(stored.spec, Raft=RaftConfig(ElectionTick=election_tick))
        tx.clusters.update(replace(stored, spec=spec))

    async with small_cluster() as cluster:
        await cluster.store.update(set_tick)

        findings = check_manager_links(cluster.store.view(), [ManagerLink("m1"), link])

        assert [(finding.Reason, finding.Command) for finding in findings] == expected
