"""Rules that Skep still breaks. Once one holds, remove its mark and its `KNOWN_FAULTS` entry."""

import asyncio

import pytest

from tests.sim.cluster.convergence import wait_converged
from tests.sim.cluster.harness import install_shop, simulated
from tests.sim.cluster.oracle import Rule
from tests.sim.cluster.world import Violation


def breaks(rule):
    return pytest.mark.xfail(raises=Violation, strict=True, reason=f"not yet true: {rule}")


async def install_on_workers(cluster, rule):
    """Install the application under one rule, and keep all its replicas off the manager."""
    await cluster.update_node(cluster["m1"], Availability="pause")
    return await install_shop(cluster, {rule})


@breaks(Rule.ANY_CLOCK)
@simulated(managers=1, workers=2)
async def test_deploy_ends_after_the_leaders_clock_was_days_ahead(cluster):
    shop, _ = await install_shop(cluster)
    cluster["m1"].clock_offset_s = 3 * 86_400
    await shop.deploy(migration_s=1)
    await asyncio.sleep(8)

    cluster["m1"].clock_offset_s = 0

    await wait_converged(cluster, shop)
