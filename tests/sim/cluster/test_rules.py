"""The rules notice what they forbid, and their exemptions end."""

import asyncio

import pytest

from tests.sim.cluster.clocks import SLOW_RAFT
from tests.sim.cluster.harness import install_shop, simulated
from tests.sim.cluster.oracle import Rule
from tests.sim.cluster.shop import CACHE, DATABASE
from tests.sim.cluster.status import check_recovery
from tests.sim.cluster.world import wait_until

pytestmark = pytest.mark.slow
small = simulated(managers=1, workers=1, spec=SLOW_RAFT)


def record_violations(cluster):
    """Return a list that gets the broken rules, which then no longer end the run."""
    rules = []
    cluster.world.fail = lambda rule, _details: rules.append(rule)
    return rules


async def restart_database(cluster):
    """Stop the database as a wrong decision of the managers would, and wait for its next task."""
    ((home, container),) = cluster.list_running(DATABASE)
    await home.engine.stop(container.spec.name)
    assert await wait_until(lambda: cluster.list_running(DATABASE), 20)


@small
async def test_ended_drain_excuses_only_the_stop_of_an_earlier_container(cluster):
    _, oracle = await install_shop(cluster)
    ((home, _),) = cluster.list_running(DATABASE)
    oracle.drained.append(home)
    oracle.end_drain(home)
    violations = record_violations(cluster)

    await restart_database(cluster)
    assert violations == []
    await restart_database(cluster)
    assert violations == [Rule.DATABASE_STAYS]


@small
async def test_ended_drain_excuses_no_late_stop(cluster):
    _, oracle = await install_shop(cluster)
    ((home, _),) = cluster.list_running(DATABASE)
    oracle.drained.append(home)
    oracle.end_drain(home)
    violations = record_violations(cluster)

    await asyncio.sleep(30)
    await restart_database(cluster)

    assert violations == [Rule.DATABASE_STAYS]


@small
async def test_data_that_status_calls_left_behind_must_exist(cluster):
    _, oracle = await install_shop(cluster)
    ((old, _),) = cluster.list_running(CACHE)
    oracle.drained.append(old)
    await cluster.update_node(old, Availability="drain")
    assert await wait_until(lambda: any(m is not old for m, _ in cluster.list_running(CACHE)), 60)
    await cluster.update_node(old, Availability="active")
    violations = record_violations(cluster)

    await check_recovery(cluster, oracle)
    assert violations == []
    del old.engine.volumes[CACHE]  # the node does not report this
    await check_recovery(cluster, oracle)
    assert violations == [Rule.LEFT_DATA_IS_NAMED]
