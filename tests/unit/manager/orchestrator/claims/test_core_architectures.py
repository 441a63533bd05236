"""A declared database's files stay on their processor architecture, and its dumps do not."""

from __future__ import annotations

import pytest

from manager.data.backups.start import back_up_volumes
from manager.data.moves.start import move_volumes
from manager.orchestrator.claims.operations import move_claim
from skep.api.compatibility import CompatibilityLevel
from skep.api.errors import Conflict
from skep.api.types.data.backups import BackupRequest
from skep.api.types.data.restores import RestorePlan
from skep.api.types.data.volume_operations import MoveRequest
from skep.api.types.data.volume_operations import VolumeOperationPhase as Phase
from skep.api.types.tasks import TaskState
from tests.unit.manager.data.groups import Groups, group
from tests.unit.manager.data.restores.world import FETCH_S, end
from tests.unit.manager.data.standby.copies import STANDBY, place
from tests.unit.manager.data.standby.copies import volume as labelled_volume
from tests.unit.manager.orchestrator.claims.world import (
    app,
    get_homes,
    get_pending_reason,
    release_claims,
    set_architecture,
    volume,
)
from tests.unit.manager.stacks.harness import stack

pytestmark = pytest.mark.slow

DECLARED = {"skep.database": "postgres"}
PGDATA = "/var/lib/postgresql/data"
ROWS = volume("shop_rows", PGDATA)
REFUSAL = "host-w2 is arm64, but the database's files in shop_rows are for amd64: only a dump"


def add_nodes(world, *architectures):
    for name in architectures:
        set_architecture(world, world.add_node(), name)


@pytest.fixture
def world():
    world = Groups()
    for node_id, name in {"w1": "x86_64", "w2": "aarch64", "w3": "x86_64"}.items():
        set_architecture(world, node_id, name)
    yield world
    world.close()


def run_on_w1(world, *mounts, labels=DECLARED):
    world.run(app("db", *mounts or [ROWS], labels=labels, on="==host-w1"))
    world.run(app("db", *mounts or [ROWS], labels=labels))


def plan_move(world, node_id):
    return world.call(move_volumes(world.env, MoveRequest(Volumes=["shop_rows"], Node=node_id)))


def finish_load(world, plan):
    world.wait(FETCH_S + 2)
    [task] = world.view.tasks.by(one_off=world.get("db").id)
    end(world, task, TaskState.COMPLETE)
    return world.finish(plan)


def declared_group():
    return group(DECLARED | {"skep.database.path": "/data"})


def test_move_is_refused_only_to_another_architecture(world):
    run_on_w1(world)

    with pytest.raises(Conflict, match=REFUSAL):
        plan_move(world, "w2")
    assert len(plan_move(world, "w3")) == 1


@pytest.mark.parametrize("kind", ["redis", "none", "old level"])
def test_portable_and_undeclared_data_moves_anywhere(world, kind):
    if kind == "old level":
        world.set_level(CompatibilityLevel.V0_5)
    run_on_w1(world, labels=DECLARED if kind == "old level" else {"skep.database": kind})

    assert len(plan_move(world, "w2")) == 1


def test_dump_is_the_way_to_another_architecture_where_the_files_then_stay(world):
    run_on_w1(world)
    files = world.back_up("shop_rows", age_h=2, Architecture="amd64")
    world.back_up("shop_rows", IsDump=True)

    restore = finish_load(world, world.start_restore("shop_rows", Replace=True, Node="w2"))

    assert (restore.phase, get_homes(world)) == (Phase.COMPLETED, {"shop_rows": "w2"})
    assert [claim.architecture for claim in world.view.claims] == ["arm64"]
    with pytest.raises(Conflict, match=REFUSAL):
        world.start_restore("shop_rows", Replace=True, Snapshot=files.ID)


def test_files_of_a_removed_node_are_recovered_only_on_its_architecture(world):
    run_on_w1(world)
    world.back_up("shop_rows")
    world.lose("w1")
    world.call(world.env.store.update(lambda tx: tx.nodes.remove("w1")))

    with pytest.raises(Conflict, match=REFUSAL):
        world.start_restore("shop_rows", Replace=True, Node="w2")
    world.recover("w1")

    assert get_homes(world) == {"shop_rows": "w3"}


def test_only_the_backup_of_the_databases_volume_names_its_architecture(world):
    labels = DECLARED | {"skep.stateful": "true", "skep.backup.stop": "false"}
    run_on_w1(world, ROWS, volume("shop_files", "/files"), labels=labels)

    for name in ("shop_rows", "shop_files"):
        for status in world.call(back_up_volumes(world.env, BackupRequest(Volumes=[name]))):
            world.finish(RestorePlan(OperationID=status.ID))

    architectures = {step.Volume: step.Architecture for _, step in world.backups}
    assert architectures == {"shop_rows": "amd64", "shop_files": ""}


def test_standby_copy_of_a_dump_may_be_on_another_architecture(world):
    run_on_w1(world, labelled_volume(STANDBY, "shop_rows", PGDATA))
    world.lose("w3")

    assert [copy.node_id for copy in place(world)] == ["w2"]


def test_new_home_on_another_architecture_has_a_warning(world):
    run_on_w1(world)
    world.deploy(stack(app("db", ROWS, labels=DECLARED, count=0)))

    [warning] = world.call(move_claim(world.env, "shop_rows", "w2"))

    assert warning.startswith(REFUSAL)


def test_group_needs_three_nodes_of_one_architecture(world):
    [error] = world.plan(stack(declared_group())).Errors
    assert "one processor architecture, but host-w2 is arm64" in error

    add_nodes(world, "aarch64", "aarch64")
    world.run(declared_group())

    assert {*get_homes(world).values()} == {"w2", "w4", "w5"}


def test_group_keeps_the_architecture_of_its_data_in_a_conversion_and_a_recovery(world):
    add_nodes(world, "aarch64", "aarch64", "aarch64", "x86_64")
    run_on_w1(world, volume("shop_rows"), labels=DECLARED | {"skep.database.path": "/data"})
    world.run(declared_group())
    assert {*map(world.home, (1, 2, 3))} == {"w1", "w3", "w7"}

    world.lose(lost := world.home(2))
    [plan] = world.start_recovery(lost).Groups
    assert "the architecture of the other members" in plan.Problems[0]

    release_claims(world, "shop_db.2")
    world.wait(10)
    assert "one processor architecture" in get_pending_reason(world, "db")

    add_nodes(world, "x86_64")
    world.wait(10)
    assert world.home(2) == "w8"


def test_group_without_a_survivor_is_rebuilt_from_a_dump_on_another_architecture(world):
    add_nodes(world, "x86_64")
    world.run(declared_group())
    world.back_up("shop_rows", IsDump=True)
    add_nodes(world, "aarch64", "aarch64")
    for slot in (1, 2, 3):
        world.cut_off(world.home(slot), loses_power=True)
    world.wait(150)

    [plan] = world.start_recovery(world.home(1), Rebuild=["shop_db"]).Groups
    finish_load(world, plan)

    assert (plan.Problems, {*map(world.home, (1, 2, 3))}) == ([], {"w2", "w5", "w6"})
