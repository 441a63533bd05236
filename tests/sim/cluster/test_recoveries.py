"""A recovery returns to the data that the operator has last chosen."""

import asyncio

import pytest

from tests.sim.cluster.clocks import has_offset, set_clocks
from tests.sim.cluster.faults import FAULTS
from tests.sim.cluster.harness import simulated
from tests.sim.cluster.ledger import LEDGER, LOG, Ledger
from tests.sim.cluster.oracle import Oracle
from tests.sim.cluster.world import wait_until

pytestmark = pytest.mark.slow


async def install(cluster):
    """Return a database with the backups [1] and [1, 2]."""
    ledger = Ledger(cluster, Oracle(cluster))
    await ledger.install()
    await ledger.back_up()
    await ledger.back_up()
    return ledger


@simulated()
async def test_recovery_takes_the_restored_backup_and_no_newer_backup_or_copy(cluster):
    ledger = await install(cluster)
    await ledger.move()
    await ledger.restore(0)

    assert await ledger.lose_node()
    assert ledger.data[:-1] == [1]


@simulated()
async def test_recovery_is_refused_while_a_restored_copy_has_no_backup(cluster):
    ledger = await install(cluster)
    await ledger.restore(0)
    await ledger.back_up()
    await ledger.restore_copy()

    assert not await ledger.lose_node()
    assert ledger.data[:3] == [1, 2, 3]


@simulated()
async def test_restore_that_was_rolled_back_leaves_the_earlier_choice(cluster):
    ledger = await install(cluster)
    await ledger.restore(0)
    await ledger.restore_damaged()

    assert await ledger.lose_node()
    assert ledger.data[:-1] == [1]


@pytest.mark.parametrize("fault", ["hung disk", "isolate", "kill daemon"])
@simulated()
async def test_late_report_of_a_crash_still_causes_the_rollback(cluster, fault):
    ledger = await install(cluster)
    before = cluster.list_running(LEDGER)
    restore = asyncio.create_task(ledger.restore_damaged())
    assert await wait_until(lambda: cluster.list_running(LEDGER) not in ([], before), 60, 0.05)
    await asyncio.sleep(0.2)

    [(home, _)] = cluster.list_running(LEDGER)
    await FAULTS[fault](cluster, cluster.leader if fault == "hung disk" else home, 3)
    await restore

    assert ledger.data == [1, 2, 3, 4]


@simulated()
async def test_restore_starts_no_second_server_while_the_old_node_still_serves(cluster):
    ledger = await install(cluster)
    [(home, server)], data = cluster.list_running(LEDGER), ledger.data
    target = next(machine for machine in cluster.machines if machine is not home)
    body = {"Volume": LOG, "Replace": True, "Node": target.name}
    plan = await cluster.request("POST", "/cluster/volume-restores", body)

    home.daemon.process.freeze()
    await asyncio.sleep(30)
    assert cluster.list_running(LEDGER) == [(home, server)]
    home.daemon.process.thaw()
    await asyncio.sleep(20)

    restore = await cluster.request("GET", f"/cluster/volume-operations/{plan['OperationID']}")
    assert f"{home.name} is down, but {LEDGER}.1 still runs there" in restore["Message"]
    assert [machine for machine, _ in cluster.list_running(LEDGER)] == [home]
    assert ledger.data[: len(data)] == data


@simulated(1, 3)
async def test_postdated_backup_does_not_displace_the_copy_of_a_later_move(cluster):
    await cluster.update_node(cluster["m1"], Availability="drain")
    ledger = Ledger(cluster, Oracle(cluster))
    await ledger.install()
    set_clocks(cluster.machines, 3600)
    assert await wait_until(lambda: has_offset(cluster, 3600), 30)
    await ledger.back_up()
    set_clocks(cluster.machines, 0)
    assert await wait_until(lambda: has_offset(cluster, 0), 30)
    await ledger.move()

    assert await ledger.lose_node()
    assert ledger.data[:-1] == [1, 2]
