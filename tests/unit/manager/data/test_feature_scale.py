"""The leader reads each service's labels a few times, not once for every volume."""

from contextlib import closing
from unittest import mock

import pytest

from manager.services.core import backup_mounts
from skep.api.types.data import volume_steps as steps
from skep.api.types.nodes import NodeAvailability
from tests.unit.manager.data.backups.world import backup, volume
from tests.unit.manager.data.trials.world import YEARLY, TrialShop
from tests.unit.manager.orchestrator.claims.world import app, change_node_spec
from tests.unit.manager.stacks.harness import stack

NAMES = [f"rows{n}" for n in range(8)]


@pytest.fixture
def shop():
    with closing(TrialShop()) as shop:
        yield shop


def deploy(shop, **values):
    labels = backup(**values)
    shop.deploy(stack(*(app(name, volume(name), labels=labels, on="==host-w1") for name in NAMES)))


def count_reads(action):
    read = backup_mounts.list_labelled_mounts
    with mock.patch.object(backup_mounts, "list_labelled_mounts", wraps=read) as spy:
        action()
    return spy.call_count


def test_scheduled_backups_share_one_reading_of_the_labels(shop):
    deploy(shop, schedule="@daily", trial="off")

    reads = count_reads(lambda: shop.skip_days(1))

    assert len(shop.list_taken(steps.BackUpVolume)) == len(NAMES)
    assert reads <= 4 * len(NAMES)


def test_status_reads_only_the_services_of_each_failed_trial(shop):
    deploy(shop, schedule=YEARLY)
    shop.errors[steps.FetchSnapshot] = steps.StepEvent(Error="a pack is damaged")
    shop.finish(shop.start_backups(*NAMES))
    shop.wait(30 * len(NAMES) + 10)
    shop.skip_days(2)

    assert len(shop.problems) == len(NAMES)
    assert count_reads(lambda: shop.problems) <= len(NAMES)


def test_scope_plans_one_trial_in_each_round_even_if_none_can_start(shop):
    deploy(shop, schedule=YEARLY)
    change_node_spec(shop, "w1", Availability=NodeAvailability.PAUSE)
    shop.finish(shop.start_backups(*NAMES))
    before = sum(record.trial is not None for record in shop.view.volume_backups)

    shop.wait(60)

    assert sum(record.trial is not None for record in shop.view.volume_backups) == before + 2
