"""The plan of a deploy or a rollback names the volumes whose backups it ends."""

import pytest

from manager.stacks.manual_rollback import roll_back_stack
from skep.api.access.principal import SYSTEM
from skep.api.types.deploys.stacks import StackRollbackRequest
from tests.unit.manager.data.backups.world import backup, volume
from tests.unit.manager.orchestrator.claims.world import app
from tests.unit.manager.stacks.harness import stack

NIGHTLY = {"schedule": "0 3 * * *"}
ENDED = [("volume pg", "its scheduled backups end")]


def release(on_mount=None, **values):
    return stack(app("db", volume("pg", **on_mount or {}), image="db", labels=backup(**values)))


def list_hazards(plan):
    return [(h.Object, h.Message) for h in plan.Hazards if h.Kind == "data"]


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        (release(**NIGHTLY), release(), ENDED),
        (release(NIGHTLY), release(), ENDED),
        (release(**NIGHTLY), release(schedule="off"), ENDED),
        (release(on_deploy="true"), release(), [("volume pg", "its backups before deploys end")]),
        (release(**NIGHTLY), release(NIGHTLY), []),
        (release(**NIGHTLY), release(schedule="0 4 * * *"), []),
        (release(), release(**NIGHTLY), []),
    ],
)
def test_deploy_that_ends_backups_is_a_hazard(shop, old, new, expected):
    shop.deploy(old)

    assert list_hazards(shop.plan(new)) == expected
    assert bool(shop.list_stops(new)) == (expected == ENDED)


def test_rollback_to_a_revision_without_backups_is_a_hazard(shop):
    shop.deploy(release())
    shop.deploy(release(**NIGHTLY))

    response = shop.call(roll_back_stack(shop.env, "shop", StackRollbackRequest(), SYSTEM))

    assert list_hazards(response) == ENDED
