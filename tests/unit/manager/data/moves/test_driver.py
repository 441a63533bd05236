"""Moves from start to end, on simulated nodes whose tasks keep writing."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.data.operations.queries import cancel_operation
from manager.data.restores.recover import recover_nodes
from manager.nodes.operations import remove_node
from manager.orchestrator.claims.core.placement import explain_pending
from manager.orchestrator.claims.operations import release_claim
from manager.rollouts.core.machine import RolloutCommand
from manager.state.queries.volume_operations import VolumeBusy
from skep.api.errors import Conflict
from skep.api.types.data.restores import RecoveryRequest
from skep.api.types.data.volume_operations import VolumeOperationPhase as Phase
from skep.api.types.deploys.stacks import StackDefaults
from skep.api.types.nodes import NodeAvailability
from skep.api.types.services import ReplicatedJob, ServiceMode
from skep.api.types.tasks import TaskState, TaskStatus
from tests.stateful.cluster import NODES
from tests.unit.manager.data.moves.world import LOGS, PG, shop
from tests.unit.manager.orchestrator.claims.world import app, volume
from tests.unit.manager.stacks.harness import CANARY, stack

__all__ = ["shop"]

ACTIVE_PHASES = [Phase.PREPARING, Phase.STOPPING, Phase.FINISHING, Phase.STARTING]


def check_moved(shop):
    shop.wait_for(Phase.COMPLETED)
    (kept,) = shop.agents[shop.old].files.values()
    assert shop.list_nodes() == [shop.new]
    assert (shop.list_volumes(shop.old), shop.list_volumes(shop.new)) == (["pg.moved-ID"], ["pg"])
    assert shop.agents[shop.new].files["pg"].writes[: len(kept.writes)] == kept.writes


def check_not_moved(shop, reason):
    shop.wait_for(Phase.FAILED)
    shop.wait(5)
    assert reason in shop.operation.message
    assert shop.list_nodes() == [shop.old]
    assert (shop.list_volumes(shop.old), shop.list_volumes(shop.new)) == (["pg"], [])


@pytest.mark.parametrize("defaults", StackDefaults)
def test_service_runs_during_the_copy_and_then_has_all_its_writes(shop, defaults) -> None:
    shop.launch(Defaults=defaults)

    shop.move()
    shop.wait(1)

    assert (shop.operation.message, shop.list_nodes()) == ("copying the data", [shop.old])
    check_moved(shop)
    assert shop.operation.message == f"pg is now on host-{shop.new}"
    assert [task for task in shop.view.tasks if task.pull_for] == []


def test_task_is_flushed_before_each_live_copy(shop) -> None:
    shop.launch(app("db", PG, labels={"skep.move.flush": "checkpoint"}), app("reader", PG))

    shop.move()
    shop.wait_for(Phase.COMPLETED)

    assert [shop.agents[id_].steps.flushes for id_ in (shop.old, shop.new)] == [
        ["checkpoint"] * 2,
        [],
    ]


def test_failed_flush_is_noted_and_the_move_goes_on(shop) -> None:
    shop.launch(app("db", PG, labels={"skep.move.flush": "checkpoint"}))
    shop.agents[shop.old].failing_step = "FlushTask"

    shop.move()

    check_moved(shop)
    assert shop.operation.notes[0].startswith(f"shop_db.1 was not flushed: host-{shop.old}: ")


@pytest.mark.slow_cases
@pytest.mark.parametrize("phase", ACTIVE_PHASES)
def test_new_leader_finishes_the_move(shop, phase) -> None:
    shop.launch()
    shop.move()
    shop.wait_for(phase)

    shop.replace_leader(1, from_snapshot=True)

    check_moved(shop)


@pytest.mark.parametrize("phase", ACTIVE_PHASES[:3])
def test_cancelled_move_leaves_the_service_on_its_node(shop, phase) -> None:
    shop.launch()
    shop.move()
    shop.wait_for(phase)

    shop.call(cancel_operation(shop.env, "pg"))

    check_not_moved(shop, "it was cancelled")


@pytest.mark.parametrize("step", ["CopyVolumes", "InstallVolume"])
def test_full_disk_leaves_the_service_on_its_node(shop, step) -> None:
    shop.launch()
    shop.move()
    shop.wait_for(Phase.STOPPING)

    shop.agents[shop.new].failing_step = step

    check_not_moved(shop, "no space left")


def test_target_that_is_lost_during_the_stop_is_cleaned_up_when_it_returns(shop) -> None:
    shop.launch()
    shop.move()
    shop.wait_for(Phase.FINISHING)
    shop.wait(0.5)

    shop.cut_off(shop.new, loses_power=True)
    shop.wait(40)
    assert shop.list_nodes() == [shop.old]
    shop.reconnect(shop.new)

    check_not_moved(shop, f"host-{shop.new}")


def test_service_is_not_stopped_for_a_node_that_cannot_get_its_image(shop) -> None:
    shop.launch()
    (task,) = shop.view.tasks
    shop.agents[shop.new].missing_images.add(task.spec.ContainerSpec.Image)

    shop.move()

    check_not_moved(shop, f"host-{shop.new} cannot get the image of shop_db")
    assert [other.id for other in shop.view.tasks] == [task.id]


def test_move_fails_but_keeps_the_data_on_the_target_if_the_service_does_not_start(shop) -> None:
    shop.launch()
    shop.move()
    shop.wait_for(Phase.FINISHING)

    shop.crashing_images.add("v1")
    shop.wait_for(Phase.FAILED)

    assert shop.operation.message.startswith(
        f"pg is now on host-{shop.new}, but shop_db.1 has fail"
    )
    assert shop.list_volumes(shop.new) == ["pg"]


@pytest.mark.parametrize("is_removed", [False, True])
def test_target_that_is_lost_after_the_switch_is_recovered_from_the_copies(
    shop, is_removed
) -> None:
    shop.launch(app("db", PG, LOGS))
    shop.move()
    shop.wait_for(Phase.STARTING)
    name = f"host-{shop.new}"

    shop.cut_off(shop.new, loses_power=True)
    if is_removed:
        shop.call(remove_node(shop.env, shop.new, force=True))
    shop.wait(40)

    assert shop.operation.phase is Phase.FAILED
    assert shop.operation.message.endswith(f"`skep node recover {name} --from-copies`")
    files = shop.agents[shop.old].files
    kept = {copy.copy_of: [*copy.writes] for copy in files.values()}
    request = RecoveryRequest(Node=name, UseCopies=True)
    shop.call(
        recover_nodes(shop.env, shop.open_stream, shop.leader.sessions.is_still_running, request)
    )
    shop.wait(20)
    assert (shop.list_nodes(), shop.list_volumes(shop.old)) == ([shop.old], ["logs", "pg"])
    assert {name: files[name].writes[: len(writes)] for name, writes in kept.items()} == kept


def test_move_names_the_reason_why_its_task_waits(shop) -> None:
    def drain(node):
        return replace(node, spec=replace(node.spec, Availability=NodeAvailability.DRAIN))

    shop.launch()
    shop.move()
    shop.wait_for(Phase.STARTING)

    shop.call(shop.leader.change_node(shop.new, drain))
    shop.wait(10)

    assert shop.operation.message.startswith("shop_db.1 waits for the volume pg")


def test_move_waits_for_a_job_that_uses_the_volume(shop) -> None:
    shop.launch()
    shop.agents[shop.old].planned_exits["migration"] = 60, TaskState.COMPLETE
    job = app("migrate", PG, image="migration", mode=ServiceMode(ReplicatedJob=ReplicatedJob()))
    shop.start(stack(app("db", PG), job))
    shop.wait(5)

    shop.move()
    shop.wait(30)

    assert shop.operation.message == "waits for the job shop_migrate to end"
    check_moved(shop)
    (run,) = shop.view.tasks.by(service=shop.get("migrate").id)
    assert run.status.State is TaskState.COMPLETE


def test_move_names_the_command_that_ends_a_paused_canary(shop) -> None:
    uploads = volume("uploads", use="shared")
    shop.launch(app("db", uploads, labels=CANARY))
    shop.deploy(stack(app("db", uploads, image="v2", labels=CANARY)))

    shop.move("uploads")
    shop.wait(30)

    assert "paused until you run `skep rollout promote shop_db`" in shop.operation.message
    shop.control("db", RolloutCommand.PROMOTE)
    shop.wait_for(Phase.COMPLETED)


def test_update_during_the_stop_starts_on_the_new_node(shop) -> None:
    shop.launch()
    shop.move()
    shop.wait_for(Phase.FINISHING)

    shop.update("db", app("db", PG, image="v2"))

    check_moved(shop)
    assert shop.images == {"db": ["v2"]}


def test_move_fails_if_the_service_has_got_another_volume_meanwhile(shop) -> None:
    shop.launch()
    shop.agents[shop.new].slow_images.add("v1")
    shop.move()
    shop.deploy(stack(app("db", PG, LOGS)))
    shop.wait(3)

    shop.agents[shop.new].slow_images.clear()
    shop.agents[shop.new].connect(shop.leader)
    shop.wait_for(Phase.FAILED)

    assert "its services now also mount logs" in shop.operation.message
    assert shop.list_nodes() == [shop.old]


def test_repeated_request_follows_the_move_and_other_changes_are_refused(shop) -> None:
    shop.launch()
    ids = shop.move()

    assert shop.move() == ids
    with pytest.raises(VolumeBusy):
        shop.call(release_claim(shop.env, "pg"))
    shop.new = next(node_id for node_id in NODES if node_id not in (shop.old, shop.new))
    with pytest.raises(VolumeBusy):
        shop.move()


def test_ended_move_cannot_be_cancelled(shop) -> None:
    shop.launch()
    shop.move()
    check_moved(shop)

    with pytest.raises(Conflict, match="the move has already ended"):
        shop.call(cancel_operation(shop.env, shop.id[:12]))


def test_decision_from_the_time_of_the_hold_does_not_blame_the_new_node(shop) -> None:
    shop.launch()
    shop.move()
    shop.wait_for(Phase.COMPLETED)
    status = TaskStatus(State=TaskState.PENDING, Err="waits for the move of pg")
    task = replace(shop.view.tasks.by(service=shop.get("db").id)[0], node_id="", status=status)

    assert explain_pending(shop.view, task, "no suitable node") == "waits for the move of pg"
