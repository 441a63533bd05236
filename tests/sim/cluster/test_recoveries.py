"""A recovery returns to the data that the operator has last chosen."""

import pytest

from tests.sim.cluster.harness import simulated
from tests.sim.cluster.ledger import Ledger
from tests.sim.cluster.oracle import Oracle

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
