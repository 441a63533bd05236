"""A deploy or a rollback names the volumes that lose their standby copy or their takeover."""

import pytest

from manager.stacks.checks.backups import iter_standby_hazards
from manager.stacks.manual_rollback import roll_back_stack
from skep.api.access.principal import SYSTEM
from skep.api.types.containers import Mount, VolumeOptions
from skep.api.types.deploys.stacks import StackRollbackRequest
from tests.unit.manager.orchestrator.claims.world import app
from tests.unit.manager.stacks.harness import stack

COPY = {"skep.standby": "1m"}
TAKEOVER = COPY | {"skep.standby.takeover": "true"}
DELETED = ["its standby copy is deleted"]


def web(labels):
    options = VolumeOptions(Labels=labels)
    return app("web", Mount(Type="volume", Source="files", Target="/data", VolumeOptions=options))


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        (TAKEOVER, [{}], DELETED),
        (COPY, [{"skep.standby": "off"}], DELETED),
        (TAKEOVER, [COPY], ["its standby copy no longer takes over from a lost node"]),
        (COPY, [{"skep.standby": "5s"}], []),
        (COPY, [COPY, {}], []),
        ({}, [COPY], []),
    ],
)
def test_lost_setting_is_a_hazard(old, new, expected):
    hazards = iter_standby_hazards([web(old)], [*map(web, new)])

    assert [hazard.message for hazard in hazards] == expected


def test_plan_and_rollback_name_a_deleted_copy(shop):
    shop.deploy(stack(web({})))
    shop.deploy(stack(web(COPY)))

    plan = shop.plan(stack(web({})))
    rollback = shop.call(roll_back_stack(shop.env, "shop", StackRollbackRequest(), SYSTEM))

    assert [h.Message for h in (*plan.Hazards, *rollback.Hazards)] == DELETED * 2
