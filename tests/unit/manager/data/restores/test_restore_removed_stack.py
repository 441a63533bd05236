"""The restore of a dump whose stack was removed: the deploy waits, and nothing starts empty."""

from __future__ import annotations

import pytest

from manager.services.remove import remove_service
from manager.stacks.status import inspect_stack
from skep.api.errors import Conflict
from skep.api.types.data.volume_operations import VolumeOperationPhase as Phase
from skep.api.types.deploys.stacks import DeployState
from skep.api.types.tasks import RestartPolicy, TaskState
from tests.unit.manager.data.restores.world import DUMP_LABELS, FETCH_S
from tests.unit.manager.orchestrator.claims.world import app, list_running_nodes, volume
from tests.unit.manager.orchestrator.core.world import job
from tests.unit.manager.stacks.harness import stack

PG = volume("shop_pg")
DB = app("db", PG, labels=DUMP_LABELS)
MIGRATED = stack(
    DB,
    app("migrate", mode=job(1), labels={"skep.depends_on": "db"}),
    app("web", labels={"skep.depends_on": "db,migrate:complete"}),
)
DEADLINE_S = 60
DEADLINE = {"Deadline": DEADLINE_S * 10**9}


def remove_stack(world, spec):
    """Deploy a stack, back it up and remove it; return the volume's home."""
    home = world.run(*spec.Services)
    world.back_up("shop_pg", IsDump=True)
    for service in world.services:
        world.call(remove_service(world.env, service.id))
    world.wait(3)
    return home


def delete_volume(world, home):
    world.agents[home].disk.volumes.clear()
    world.report_all()


def list_started(world):
    return [task.service_name for task in world.view.tasks if task.running_ns and not task.one_off]


def load(world, plan, seconds=0):
    world.wait(FETCH_S + 2 + seconds)
    assert list_started(world) == []
    (task,) = world.view.tasks.by(one_off=world.get("db").id)
    world.agents[task.node_id]._enter(task.id, TaskState.COMPLETE)
    return world.finish(plan)


@pytest.mark.slow_cases
@pytest.mark.parametrize("spec", [stack(DB), MIGRATED], ids=["alone", "migrated"])
@pytest.mark.parametrize("is_node_lost", [False, True], ids=["deleted", "lost-node"])
def test_deploy_waits_for_a_restore_that_outlasts_its_deadline(world, spec, is_node_lost) -> None:
    home = remove_stack(world, spec)
    if is_node_lost:
        world.lose(home)
    else:
        delete_volume(world, home)
    command = (
        f"`skep node recover host-{home}`" if is_node_lost else "`skep volume restore shop_pg`"
    )
    with pytest.raises(Conflict, match="`skep stack deploy --detach`"):
        world.start_restore("shop_pg")

    (warning,) = world.plan(spec).Warnings
    world.start(spec, **DEADLINE)
    world.wait(DEADLINE_S - 10)
    messages = [service.Message for service in inspect_stack(world.env, "shop").Services]
    plan = world.start_recovery(home).Groups[0] if is_node_lost else world.start_restore("shop_pg")
    operation = load(world, plan, DEADLINE_S + 10)

    assert command in warning
    assert any(command in message for message in messages)
    assert (operation.phase, world.settle()) == (Phase.COMPLETED, DeployState.DEPLOYED)
    assert world.read(list_running_nodes(world, "db")[0]) == {"shop_pg": "loaded"}
    assert sorted(list_started(world)) == sorted(service.Name for service in spec.Services)


def test_deploy_rolls_back_if_no_restore_begins(world) -> None:
    delete_volume(world, remove_stack(world, stack(DB)))

    assert world.deploy(stack(DB), **DEADLINE) is DeployState.ROLLED_BACK
    assert "`skep volume restore shop_pg`" in world.revision.Reason
    assert not any(agent.disk.volumes for agent in world.agents.values())


def test_service_that_does_not_restart_is_restored_for_the_next_deploy(world) -> None:
    spec = stack(app("db", PG, labels=DUMP_LABELS, restart=RestartPolicy(Condition="none")))
    home = remove_stack(world, spec)
    delete_volume(world, home)
    world.start(spec)
    world.wait(5)

    assert load(world, world.start_restore("shop_pg")).phase is Phase.COMPLETED
    world.settle()
    assert (world.deploy(spec), world.read(home)) == (DeployState.DEPLOYED, {"shop_pg": "loaded"})


def test_refusal_promises_no_wait_for_a_volume_without_a_home(world) -> None:
    world.back_up("shop_pg", IsDump=True)

    with pytest.raises(Conflict, match="without its clients, and repeat the restore with --rep"):
        world.start_restore("shop_pg")
