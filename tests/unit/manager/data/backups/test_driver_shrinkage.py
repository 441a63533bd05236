"""A backup that has shrunk to a fraction is reported, and displaces no full one."""

from contextlib import closing

import pytest

from manager.data.backups.start import back_up_volumes
from skep.api.compatibility import CompatibilityLevel
from skep.api.types.data.backups import BackupRequest
from tests.stateful.disk import IMAGE_WITH_VOLUME
from tests.unit.manager.data.backups.world import S3
from tests.unit.manager.data.trials.world import TrialShop

MB = 10**6
SHRUNK = [("warning", "backup-shrunk")]


@pytest.fixture
def shop():
    with closing(TrialShop()) as shop:
        shop.run(image="v1", keep="2", trial="off")
        yield shop


def back_up(shop, *sizes):
    for shop.restic.size_bytes in sizes:
        operation = shop.back_up("shop_rows")
    return operation


def prune(shop):
    shop.check(Prune=True)
    return [snapshot.SizeBytes for snapshot in shop.restic.snapshots]


def test_blank_database_displaces_no_backup_until_its_size_is_accepted(shop):
    last = back_up(shop, 19 * MB, 20 * MB, 16, 17, 18)

    assert "has shrunk from 20MB to 18B" in last.notes[0]
    assert (shop.problems, prune(shop)) == (SHRUNK, [19 * MB, 20 * MB, 17, 18])
    request = BackupRequest(Volumes=["shop_rows"], AcceptSize=True)
    shop.finish(shop.call(back_up_volumes(shop.env_of("alice"), request)))
    assert (shop.problems, prune(shop)) == ([], [18, 18])


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    ("sizes", "problems"),
    [
        ((20 * MB, 6 * MB), []),
        ((5000, 10), []),
        ((20 * MB, 0, 18), SHRUNK),
        ((20 * MB, 18, 6 * MB), SHRUNK),
        ((20 * MB, 18, 19 * MB), []),
    ],
)
def test_only_a_large_loss_is_reported_and_only_until_the_data_is_back(shop, sizes, problems):
    back_up(shop, *sizes)

    assert shop.problems == problems


def test_images_volume_that_has_become_empty_is_reported(shop):
    shop.run(image=IMAGE_WITH_VOLUME, trial="off")

    back_up(shop, 20 * MB, 0)

    assert shop.problems == [("warning", "backup-empty")] * 2


def test_advice_names_the_former_repository_of_the_full_backup(shop):
    back_up(shop, 20 * MB)
    shop.add_repository("second", S3 + "2")
    shop.label_swarm(repository="second")

    assert "--repository backups --replace" in back_up(shop, 16).notes[0]


def test_older_level_keeps_the_full_backup_without_a_finding(shop):
    shop.set_level(CompatibilityLevel.V0_4)

    last = back_up(shop, 19 * MB, 20 * MB, 16, 17, 18)

    assert "has shrunk from 20MB to 18B" in last.notes[0]
    assert (shop.problems, prune(shop)) == ([], [19 * MB, 20 * MB, 17, 18])
