"""The findings about slow links between managers, and about frequent elections."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.monitoring.overview.core.cluster import ManagerLink, Voter, check_manager_links
from manager.monitoring.overview.core.overview import build_overview
from manager.state.core.transaction import Transaction
from skep.api.compatibility import CompatibilityLevel
from skep.api.types.swarm import RaftConfig
from tests.fakes.observations import observe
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
        (ManagerLink("m2", step_down_ages_s=[200, 90, 21]), 10, []),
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


@pytest.mark.parametrize(
    ("count", "level", "advice"),
    [(1, "0.4.0", []), (2, "0.4.0", ["two-managers"]), (3, "0.4.0", []), (2, "0.3.0", [])],
)
async def test_two_managers_get_advice_but_no_warning(shop, count, level, advice) -> None:
    (cluster,) = shop.view.clusters
    await shop.put(replace(cluster, compatibility_level=CompatibilityLevel(level)))
    voters = [Voter(f"m{number}", is_reachable=True) for number in range(count)]
    observed = observe(shop.view, voters=voters, has_cluster_wide_access=True)

    overview = build_overview(shop.view, observed, shop.cluster.now_ns)

    assert ([item.Reason for item in overview.Advice], overview.Problems) == (advice, [])
