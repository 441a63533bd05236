"""No rollback gives a declared database another major version than its files have."""

from contextlib import closing

import pytest
from msgspec.structs import replace

from manager.services.revisions import roll_back_to_revision
from manager.services.update import roll_back_service
from skep.api.access.principal import SYSTEM
from skep.api.cluster_errors import FailedPrecondition
from skep.api.types.deploys.stacks import DeployState, StackDefaults
from skep.api.types.services import UpdateConfig, UpdateState
from tests.stateful.specs import with_container
from tests.unit.manager.data.major_upgrades.world import Upgrades
from tests.unit.manager.orchestrator.claims.world import app, volume
from tests.unit.manager.stacks.harness import stack

OLD, NEW = "mariadb:10.5", "mariadb:10.11"
LABELS = {"skep.database": "mariadb", "skep.database.path": "/data"}


@pytest.fixture
def world():
    with closing(Upgrades()) as world:
        yield world


def database(image, source="shop_rows"):
    return app("db", volume(source), image=image, labels=LABELS)


def update(world, image, **changes):
    world.update("db", replace(with_container(world.get("db").spec, Image=image), **changes))
    world.wait(20)


def swap_specs(world):
    db = world.get("db")
    world.call(roll_back_service(world.env, db.id, db.meta.version_index))
    world.wait(20)


def restore_first_revision(world):
    world.call(roll_back_to_revision(world.env, "shop_db", 1, SYSTEM))
    world.wait(20)


SERVICE_ROLLBACKS = pytest.mark.parametrize("roll_back", [swap_specs, restore_first_revision])


@SERVICE_ROLLBACKS
@pytest.mark.parametrize(("first", "second"), [(OLD, NEW), (NEW, OLD)])
def test_rollback_of_a_service_is_refused(world, roll_back, first, second):
    world.run(database(first))
    update(world, second)

    with pytest.raises(FailedPrecondition, match=second.replace("mariadb:", "it keeps MariaDB ")):
        roll_back(world)

    assert world.images["db"] == [second]


@SERVICE_ROLLBACKS
@pytest.mark.parametrize(("first", "second"), [(OLD, NEW), (NEW, OLD)])
def test_version_that_was_never_healthy_is_rolled_back(world, roll_back, first, second):
    world.run(database(first))
    world.keep_unhealthy(second)
    update(world, second)

    roll_back(world)

    assert world.images["db"] == [first]


@SERVICE_ROLLBACKS
@pytest.mark.parametrize(
    ("second", "defaults"), [(NEW, StackDefaults.V0_5), (f"{OLD}.2", StackDefaults.V0_6)]
)
def test_older_defaults_and_minor_versions_are_rolled_back(world, roll_back, second, defaults):
    world.run(database(OLD), Defaults=defaults)
    update(world, second)

    roll_back(world)

    assert world.images["db"] == [OLD]


def test_failed_update_pauses_once_the_new_version_has_had_the_files(world):
    world.run(database(OLD))
    update(world, NEW, UpdateConfig=UpdateConfig(FailureAction="rollback", Monitor=600 * 10**9))

    world.crash("db")
    world.wait(30)

    status = world.get("db").update_status
    assert (status.State, world.images["db"]) == (UpdateState.PAUSED, [NEW])
    assert "it keeps MariaDB 10.11" in status.Message


def test_rollback_of_a_stack_does_not_upgrade_the_files(world):
    world.run(database(NEW))
    update(world, OLD)

    assert "it keeps MariaDB 10.5" in world.start_rollback().Warnings[0]

    assert (world.settle(), world.images["db"]) == (DeployState.DEPLOYED, [OLD])


def test_rollback_returns_to_a_newer_version_with_its_own_volume(world):
    world.run(database(NEW))
    other = stack(database(OLD, "shop_other"))
    assert world.deploy(other, Accept=world.list_stops(other)) is DeployState.DEPLOYED

    swap_specs(world)

    assert world.images["db"] == [NEW]
