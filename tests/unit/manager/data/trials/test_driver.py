"""A trial's task, its verdict, and the room that it leaves to production."""

import pytest

from manager.access.core.identities import store_policy
from manager.data.operations.queries import list_operations
from manager.data.restores.core.doubts import record_failed_start
from manager.data.restores.snapshots import list_snapshots
from manager.state.core.additions import FIELDS
from skep.api.errors import Conflict, NotFound
from skep.api.ids import new_object_id
from skep.api.types.containers import Mount
from skep.api.types.data import volume_steps as steps
from skep.api.types.nodes import NodeAvailability
from skep.api.types.services import ReplicatedJob, ServiceMode
from skep.api.types.tasks import TaskState
from skep.api.wire_version import compute_min_version
from tests.unit.manager.data.backups.world import volume
from tests.unit.manager.data.snapshots.policies import build_policy
from tests.unit.manager.data.trials.world import FAILED, plan_restore
from tests.unit.manager.orchestrator.claims.world import (
    app,
    change_node_spec,
    get_homes,
    set_architecture,
)

UNPROVEN = [("warning", "backup-unproven")]


def test_trial_proves_a_whole_set_and_leaves_nothing_behind(world):
    world.run(volume("shop_wal", "/wal"), stop="true", query="count rows", trial="off")
    tasks = [*world.view.tasks]

    trial = world.try_backup()

    assert trial.message == (
        "the last backup of shop_rows, shop_wal is proven: shop_db was healthy, and its query has "
        "passed"
    )
    assert world.record("shop_wal").trial.proven_ns == trial.meta.updated_ns
    assert [step.Queries for step in world.list_taken(steps.ExamineTask)] == [["count rows"]]
    assert [step.IsBackground for step in world.list_taken(steps.FetchSnapshot)] == [True, True]
    assert world.taken[-1][1] == steps.DiscardStaging(OperationID=trial.id)
    assert ([*world.view.tasks], world.problems) == (tasks, [])


def test_task_reaches_no_network_no_socket_and_no_data_of_production(world):
    mounts = (
        volume("shop_logs", "/logs", schedule="off"),
        Mount(Type="bind", Source="/srv/archive", Target="/archive"),
        Mount(Type="bind", Source="/var/run/docker.sock", Target="/docker.sock", ReadOnly=True),
        Mount(Type="bind", Source="/run/dbus", Target="/dbus", ReadOnly=True),
    )
    world.run(*mounts, labels={"skep.socket.role": "viewer"}, options={"networks": ("net",)})

    trial, task = world.start_trial(), world.wait_for_task()

    assert [
        (m.Source or "", m.Target, bool(m.ReadOnly)) for m in task.spec.ContainerSpec.Mounts
    ] == [
        (f"skep-staging-{trial.ID}-0", "/data", False),
        ("", "/logs", False),
        ("/srv/archive", "/archive", True),
    ]
    assert [network.network_id for network in task.networks] == ["none"]
    assert "skep.socket.role" not in task.service_labels
    assert task.spec.Resources.Limits.MemoryBytes == world.memory_bytes // 2


@pytest.mark.slow_cases
@pytest.mark.parametrize("state", [TaskState.FAILED, TaskState.COMPLETE])
@pytest.mark.parametrize(
    ("settings", "problems"),
    [({}, FAILED), ({"image": "v1"}, UNPROVEN), ({"image": "v1", "trial_start": "true"}, FAILED)],
)
def test_service_that_exits_is_a_finding_until_a_trial_succeeds(world, state, settings, problems):
    world.run(**settings)
    world.leader.tunnels.log = b"PANIC: no valid checkpoint\n"
    status = world.start_trial()

    world.end_task(state)

    assert world.finish([status])[0].output == ["PANIC: no valid checkpoint"]
    assert world.problems == problems
    world.back_up("shop_rows")
    assert world.problems == problems
    world.try_backup()
    assert world.problems == []


@pytest.mark.parametrize(
    ("state", "problems"), [(TaskState.FAILED, FAILED), (TaskState.COMPLETE, [])]
)
def test_dump_is_loaded_without_a_network(world, state, problems):
    world.run(dump="dump", load="load")
    status, load = world.start_trial(), world.wait_for_task()

    world.end_task(state)
    world.finish([status])

    assert [network.network_id for network in load.networks] == ["none"]
    assert (world.problems, bool(world.record("shop_rows").trial.proven_ns)) == (
        problems,
        not problems,
    )


def test_missing_snapshot_fails_the_trial(world):
    world.run()
    next(iter(world.restic.by_address.values())).snapshots.clear()

    assert "is missing in backups" in world.try_backup().message
    assert world.problems == FAILED


def test_last_proven_snapshot_stays_until_another_is_proven(world):
    world.run(keep="1")
    world.try_backup()
    world.back_up("shop_rows")
    world.back_up("shop_rows")

    world.check(Prune=True)
    world.errors[steps.ExamineTask] = steps.StepEvent(Error="the query exited with code 1")
    world.try_backup()

    listing = world.call(list_snapshots(world.env, world.leader.tunnels.open, "shop_rows", ""))
    assert [(s.IsProven, s.HasFailed) for s in listing.Snapshots] == [(True, False), (False, True)]


def test_failed_trial_keeps_the_older_snapshots_and_warns_a_restore(world):
    world.errors[steps.ExamineTask] = steps.StepEvent(Error="the query exited with code 1")
    world.run(keep="1", query="count rows")
    world.back_up("shop_rows")
    world.try_backup()

    world.check(Prune=True)

    assert (len(world.restic.snapshots), world.problems) == (2, FAILED)
    with pytest.raises(Conflict, match="name it with --snapshot"):
        plan_restore(world)
    plan = plan_restore(world, DryRun=True, Snapshot=world.restic.snapshots[-1].ID)
    assert "has failed a trial" in plan.Warnings[0]
    world.errors.clear()
    world.try_backup()
    world.check(Prune=True)
    assert len(world.restic.snapshots) == 1


@pytest.mark.parametrize("query", [{}, {"query": "test -f /data/1"}])
def test_service_that_depends_on_another_is_not_started(world, query):
    world.run(image="v1", others=[app("queue")], labels={"skep.depends_on": "queue"}, **query)

    assert world.try_backup().phase == "completed"
    assert [step.IsServer for step in world.list_taken(steps.ExamineTask)] == [False] * len(query)
    assert world.record("shop_rows").trial.is_files_only == (not query)


@pytest.mark.parametrize("lack", ["memory", "disk"])
def test_node_without_room_is_no_fault_of_the_backup_and_another_is_tried(world, lack):
    if lack == "memory":
        world.memory_bytes = 100 << 20
    else:
        world.errors[steps.FetchSnapshot] = steps.StepEvent(Error="no room", LacksSpace=True)
    world.run()

    first, second = world.try_backup(), world.try_backup()

    assert get_homes(world)["shop_rows"] == first.target_node_id != second.target_node_id
    assert (world.problems, world.task) == (UNPROVEN, None)


def test_trial_of_a_databases_files_tries_no_node_of_another_architecture(world):
    world.errors[steps.FetchSnapshot] = steps.StepEvent(Error="no room", LacksSpace=True)
    world.run(labels={"skep.database": "mariadb"})
    home = get_homes(world)["shop_rows"]
    for node_id in world.agents:
        set_architecture(world, node_id, "x86_64" if node_id == home else "aarch64")

    assert [world.try_backup().target_node_id for _ in range(2)] == [home, home]


def test_trial_frees_the_disk_before_a_restore_fetches(world):
    world.run()
    status, _ = world.start_trial(), world.wait_for_task()
    world.taken.clear()

    plan_restore(world)
    world.wait(3)

    kinds = [type(step) for _, step in world.taken]
    assert kinds.index(steps.DiscardStaging) < kinds.index(steps.FetchSnapshot)
    assert "a restore needs the disk" in world.finish([status])[0].message
    assert world.problems == []


@pytest.mark.parametrize("event", ["drain", "power cut"])
def test_loss_of_its_node_ends_a_trial_without_a_verdict(world, event):
    world.run()
    status, task = world.start_trial(), world.wait_for_task()

    if event == "drain":
        change_node_spec(world, task.node_id, Availability=NodeAvailability.DRAIN)
    else:
        world.cut_off(task.node_id, loses_power=True)
        world.replace_leader()

    assert world.finish([status])[0].trial.outcome == "interrupted"
    assert (world.problems, world.record("shop_rows").trial.proven_ns) == ([], 0)


def test_trial_delays_no_backup_and_no_check(world):
    world.run()
    world.start_trial()
    world.wait_for_task()

    assert (world.back_up("shop_rows").phase, world.check().phase) == ("completed", "completed")
    assert world.trials[-1].is_active


def test_new_leader_continues_with_the_same_task(world):
    world.run()
    status, task = world.start_trial(), world.wait_for_task()

    world.replace_leader()

    (trial,) = world.finish([status])
    assert (trial.phase, trial.trial.replicas[0].task_id) == ("completed", task.id)
    assert len(world.list_taken(steps.FetchSnapshot)) == 1


def test_request_joins_a_running_trial_unless_there_is_a_newer_backup(world):
    world.run()
    first = world.start_trial("alice")

    assert world.start_trial("alice").ID == first.ID
    world.back_up("shop_rows")
    trials = world.finish([first, world.start_trial("alice")])
    assert [trial.phase for trial in trials] == ["failed", "completed"]
    with pytest.raises(NotFound):
        world.start_trial("bob")


def test_only_clients_that_ask_for_trials_get_them_listed(world):
    world.run()
    world.try_backup()

    assert [status.Kind for status in list_operations(world.env)] == ["backup"]
    assert list_operations(world.env, has_trials=True)[-1].Volumes == ["shop_rows"]


def test_trial_is_not_stored_in_a_schema_that_lacks_its_kind(world):
    world.run()

    world.start_trial()

    assert compute_min_version(world.trials[0], FIELDS) == 5


@pytest.mark.parametrize(("is_own", "problems"), [(False, []), (True, FAILED)])
def test_unreadable_snapshot_fails_only_its_own_trial(world, is_own, problems):
    world.run()
    world.restic.listing_problem = "a snapshot is unreadable"
    if is_own:
        next(iter(world.restic.by_address.values())).snapshots.clear()

    assert ("unreadable" in world.try_backup().message, world.problems) == (is_own, problems)


def test_removal_of_its_node_between_two_steps_is_no_fault_of_the_backup(world):
    world.run()
    world.restic.step_s = 0.3
    status, node_id = world.start_trial(), get_homes(world)["shop_rows"]
    world.wait(0.1)

    world.call(world.env.store.update(lambda tx: tx.nodes.remove(node_id)))

    assert world.finish([status])[0].trial.outcome == "interrupted"


def test_trial_ends_when_its_stack_leaves_the_snapshots_scope(world):
    world.run(query="print rows")
    status, policy = world.start_trial(), build_policy(news="shop")

    world.call(world.env.store.update(lambda tx: store_policy(tx, policy, new_object_id)))

    assert (world.finish([status])[0].phase, world.list_taken(steps.ExamineTask)) == ("failed", [])


@pytest.mark.parametrize("job_labels", [{}, {"skep.depends_on": "queue"}])
def test_service_is_not_started_if_its_job_depends_on_a_server(world, job_labels):
    job = app("migrate", mode=ServiceMode(ReplicatedJob=ReplicatedJob()), labels=job_labels)
    world.run(
        image="v1", others=[app("queue"), job], labels={"skep.depends_on": "migrate:complete"}
    )

    assert len(world.try_backup().trial.replicas) == (0 if job_labels else 1)


def test_trial_of_the_files_does_not_clear_a_snapshot_on_which_the_service_has_failed(world):
    world.run(trial_start="false")
    restore = world.try_backup().restore
    world.call(world.env.store.update(lambda tx: record_failed_start(tx, restore, "it crashed")))

    world.try_backup()

    assert world.problems == FAILED
    world.back_up("shop_rows")
    world.try_backup()
    assert world.problems == []
