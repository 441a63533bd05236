"""The recovery of lost nodes, under the leader's real loops."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.data.status.core.findings import list_advice
from manager.nodes.operations import remove_node
from manager.orchestrator.claims.core.placement import explain_pending
from manager.services.remove import remove_service
from manager.state.objects.backup import GoodBackup, VolumeBackup, backup_record_id
from skep.api.errors import Conflict, NotFound
from skep.api.types.containers import Mount
from skep.api.types.data.volume_operations import VolumeOperationPhase as Phase
from skep.api.types.data.volume_steps import ListSnapshots
from skep.api.types.deploys.stacks import StackDefaults
from skep.api.types.tasks import Placement, TaskState
from tests.unit.manager.data.restores.copies import keep_copy
from tests.unit.manager.data.restores.world import find_other
from tests.unit.manager.orchestrator.claims.world import (
    app,
    change_node_spec,
    get_homes,
    list_running_nodes,
    volume,
)

PG, LOGS = volume("shop_pg"), volume("shop_logs", "/logs")
STATEFUL = {"skep.stateful": "true"}


@pytest.fixture
def home(world):
    world.back_up("shop_pg")
    return world.run(app("db", PG))


def run_on_w1(world, *services):
    """Deploy services while w1 is the only active node."""
    for availability in ("pause", "active"):
        for node_id in ("w2", "w3"):
            change_node_spec(world, node_id, Availability=availability)
        if availability == "pause":
            world.run(*services)


def list_problems(plan):
    return [*plan.Problems, *(problem for group in plan.Groups for problem in group.Problems)]


def test_each_group_goes_to_a_node_that_meets_its_constraints(world) -> None:
    uploads = volume("shop_uploads")
    services = app("db", PG, LOGS, on="!=host-w2"), app("web", uploads, count=2, on="!=host-w3")
    run_on_w1(world, *services)
    for name in ("shop_pg", "shop_logs", "shop_uploads"):
        world.back_up(name, name)
    world.lose("w1")

    plan = world.recover("w1")

    assert (list_problems(plan), len(plan.Groups)) == ([], 2)
    assert (list_running_nodes(world, "db"), list_running_nodes(world, "web")) == (
        ["w3"],
        ["w2", "w2"],
    )
    assert world.read("w3") == {"shop_pg": "shop_pg", "shop_logs": "shop_logs"}


def test_group_with_a_volume_or_folder_without_a_backup_stays_down_until_given_up(world) -> None:
    folder = Mount(Type="bind", Source="/srv/wal", Target="/wal")
    run_on_w1(world, app("db", PG, LOGS, folder), app("web", volume("shop_uploads")))
    world.back_up("shop_pg")
    world.back_up("shop_uploads")
    world.lose("w1")

    assert sorted(list_problems(world.recover("w1"))) == [
        "the folder /srv/wal has no backup; `--without /srv/wal` gives it up",
        "the volume shop_logs has no backup; `--without shop_logs` gives it up",
    ]
    assert (get_homes(world)["shop_pg"], list_running_nodes(world, "web")) == ("w1", ["w2"])

    assert list_problems(world.recover("w1", Without=["/srv/wal", "shop_logs"])) == []
    (node_id,) = list_running_nodes(world, "db")
    assert (world.read(node_id)["shop_pg"], {*get_homes(world).values()}) == ("backup", {node_id})


def test_service_starts_empty_only_if_its_only_volume_is_given_up(world) -> None:
    home = world.run(app("db", PG))
    world.lose(home)

    world.recover(home, Without=["shop_pg"])

    assert len(list_running_nodes(world, "db")) == 1


def test_unreadable_repository_starts_nothing(world, home) -> None:
    world.lose(home)
    world.nodes.errors[ListSnapshots] = "access denied"

    (problem,) = list_problems(world.recover(home))

    assert ("access denied" in problem, get_homes(world)) == (True, {"shop_pg": home})


def test_stateful_slot_keeps_away_from_the_other_replicas(world) -> None:
    spec = app("db", volume("shop_pg{{.Task.Slot}}"), count=2, labels=STATEFUL)
    template = replace(spec.TaskTemplate, Placement=Placement(MaxReplicas=1))
    world.run(replace(spec, TaskTemplate=template))
    first, second = get_homes(world)["shop_db.1"], get_homes(world)["shop_db.2"]
    world.back_up("shop_pg1")
    world.lose(first)

    (problem,) = list_problems(world.start_recovery(first, To=second))
    world.recover(first)

    assert "has no room for the tasks of shop_db" in problem
    assert list_running_nodes(world, "db") == sorted([second, find_other(first, second)])


def test_repeated_recovery_follows_the_first_and_then_has_nothing_to_do(world, home) -> None:
    world.lose(home)
    world.call(remove_node(world.env, home, force=True))
    (first,) = world.start_recovery(home).Groups
    world.wait(1)
    world.replace_leader()
    world.wait(2)

    (second,) = world.recover(home).Groups

    assert (second.OperationID, len(list_running_nodes(world, "db"))) == (first.OperationID, 1)
    assert world.recover(home).Groups == []


@pytest.mark.parametrize("loses_power", [True, False])
def test_returning_node_stops_its_task_and_keeps_its_volume_as_a_copy(
    world, home, loses_power
) -> None:
    world.cut_off(home, loses_power=loses_power)
    world.wait(30)
    world.recover(home, Force=not loses_power)
    nodes = list_running_nodes(world, "db")

    world.reconnect(home)
    world.wait(30)

    assert {c.state for c in world.agents[home].containers.values()} <= {
        TaskState.FAILED,
        TaskState.SHUTDOWN,
    }
    assert (list_running_nodes(world, "db"), world.read(home)) == (nodes, {"shop_pg.lost": "live"})


def test_node_that_returns_during_the_fetch_keeps_its_newer_data(world, home) -> None:
    world.lose(home)
    (group,) = world.start_recovery(home).Groups

    world.reconnect(home)
    operation = world.finish(group)
    world.wait(10)

    assert (operation.phase, "has come back" in operation.message) == (Phase.FAILED, True)
    assert (list_running_nodes(world, "db"), world.read(home)) == ([home], {"shop_pg": "live"})
    assert world.read(operation.target_node_id) == {}


def test_node_that_is_up_needs_force(world, home) -> None:
    with pytest.raises(Conflict, match="is up, and its data is newer"):
        world.recover(home)
    assert world.recover(All=True, Force=True).Nodes == []

    world.recover(home, Force=True)

    assert world.read(home) == {"shop_pg.lost": "live"}


def test_node_that_still_serves_needs_force(world) -> None:
    world.back_up("shop_pg")
    home = world.run(app("db", PG, networks=("net",)), app("web", count=3, networks=("net",)))
    world.leader.do_hosts_answer = True
    world.cut_off(home, loses_power=False)
    world.wait(20)

    with pytest.raises(Conflict, match="its containers still serve"):
        world.recover(home)
    with pytest.raises(Conflict, match="its containers still run"):
        world.restore("shop_pg", Replace=True)
    assert "its containers still serve" in world.recover(All=True).Problems[0]


def test_node_that_counts_as_serving_but_does_not_answer_is_undecided(world) -> None:
    world.back_up("shop_pg")
    home = world.run(app("db", PG, networks=("net",)), app("web", count=3, networks=("net",)))
    world.leader.do_hosts_answer = True
    world.cut_off(home, loses_power=False)
    world.wait(20)
    world.leader.do_hosts_answer = False

    plans = [world.start_recovery(home), world.start_recovery(All=True)]

    assert [(plan.Undecided, plan.Groups) for plan in plans] == [([f"host-{home}"], [])] * 2
    assert world.recover(home, Force=True).Nodes == [f"host-{home}"]


def test_serving_node_whose_firewall_drops_the_probes_does_not_hold_up_a_recovery(world) -> None:
    world.back_up("shop_pg")
    home = world.run(app("db", PG, networks=("net",)), app("web", count=3, networks=("net",)))
    world.leader.do_hosts_answer = False
    world.cut_off(home, loses_power=False)
    world.wait(30)

    plan = world.start_recovery(All=True)

    assert plan.Undecided == []
    assert "its containers still serve" in plan.Problems[0]


def test_node_that_has_only_lost_its_session_is_undecided(world, home) -> None:
    world.cut_off(home, loses_power=True)
    world.replace_leader()

    plan = world.start_recovery(All=True)

    assert (plan.Undecided, plan.Groups) == ([f"host-{home}"], [])


@pytest.mark.parametrize("fields", [{"All": True}, {"node_id": "w1"}])
def test_new_machine_may_have_the_name_of_the_lost_one(world, fields) -> None:
    run_on_w1(world, app("db", PG))
    world.back_up("shop_pg")
    world.lose("w1")

    def rename(node):
        return replace(node, description=replace(node.description, Hostname="host-w1"))

    world.call(world.leader.change_node("w3", rename))
    world.recover(**fields, To="host-w1")

    assert list_running_nodes(world, "db") == ["w3"]


def test_unknown_node_is_an_error(world) -> None:
    with pytest.raises(NotFound, match="host-typo not found"):
        world.recover("typo")


def test_volume_without_a_home_is_named(world) -> None:
    home = world.run(app("db", PG), Defaults=StackDefaults.V0_3)
    world.lose(home)

    (problem,) = list_problems(world.recover(home))

    assert "shop_pg had no home" in problem


def test_team_recovers_only_its_own_volumes(world, home) -> None:
    world.lose(home)

    assert world.recover(home, "bob").Groups == []
    assert list_problems(world.recover(home, "alice")) == []
    assert len(list_running_nodes(world, "db")) == 1


def test_recovery_does_not_advise_the_snapshot_of_another_scope(world) -> None:
    home = world.run(app("db", PG))
    world.back_up("shop_pg", Owner="blog")
    world.lose(home)

    (group,) = world.start_recovery(home).Groups

    assert group.Problems == [
        "the volume shop_pg of the stack shop has no backup: the snapshots of that name are of "
        "another scope's volume; `--without shop_pg` gives it up"
    ]


@pytest.mark.parametrize("is_removed", [False, True])
def test_waiting_slot_names_the_recovery_only_if_it_has_a_backup(world, is_removed) -> None:
    home = world.run(app("db", PG, labels=STATEFUL), Defaults=StackDefaults.V0_3)
    world.lose(home)
    if is_removed:
        world.call(remove_node(world.env, home, force=True))
        world.wait(10)
    (task,) = (t for t in world.view.tasks if t.status.State is TaskState.PENDING)
    assert "recover" not in explain_pending(world.view, task, "no suitable node")

    backup = GoodBackup(time_ns=1, snapshot_id="a")
    record = VolumeBackup(id=backup_record_id("shop_pg"), volume="shop_pg", last_good=backup)
    world.call(world.env.store.update(lambda tx: tx.volume_backups.create(record)))

    assert f"`skep node recover host-{home}`" in explain_pending(world.view, task, "")


def test_waiting_task_promises_no_backup_if_none_was_made(world) -> None:
    home = world.run(app("db", PG))
    world.lose(home)
    (task,) = (t for t in world.view.tasks if t.status.State is TaskState.PENDING)

    advice = explain_pending(world.view, task, "")

    assert f"or look for a copy with `skep node recover host-{home} --dry-run`" in advice


@pytest.mark.parametrize(("use_copies", "text"), [(True, "copy"), (False, "backup")])
def test_copy_that_is_newer_than_the_backup_needs_a_choice(world, home, use_copies, text) -> None:
    keep_copy(world, find_other(home), "shop_pg")
    world.lose(home)

    (problem,) = list_problems(world.recover(home, DryRun=True))
    assert list_problems(world.recover(home)) == [problem]
    assert f"`skep node recover host-{home} --from-copies` restores that copy" in problem
    assert list_problems(world.recover(home, UseCopies=use_copies)) == []

    (node_id,) = list_running_nodes(world, "db")
    assert world.read(node_id)["shop_pg"] == text


@pytest.mark.parametrize("fields", [{"age_h": 2}, {"kind": "replaced"}, {"owner": "blog"}])
def test_older_replaced_or_foreign_copy_is_not_taken(world, home, fields) -> None:
    keep_copy(world, find_other(home), "shop_pg", **fields)
    world.lose(home)

    world.recover(home, UseCopies=True)

    assert world.read(get_homes(world)["shop_pg"])["shop_pg"] == "backup"


def test_copy_is_restored_only_on_its_node_and_gets_a_warning_if_that_is_down(world, home) -> None:
    keep_copy(world, keeper := find_other(home), "shop_pg")
    world.lose(home)

    (problem,) = list_problems(world.recover(home, UseCopies=True, To=find_other(home, keeper)))
    world.lose(keeper)
    (group,) = world.recover(home).Groups

    assert "omit --to" in problem
    assert (group.Problems, group.Warnings[0].endswith("that node is down")) == ([], True)


@pytest.mark.parametrize("is_recovery", [True, False])
def test_status_names_the_copy_of_a_node_that_has_returned(world, home, is_recovery) -> None:
    world.lose(home)
    if is_recovery:
        world.recover(home)
    else:
        world.restore("shop_pg", Replace=True)

    world.reconnect(home)
    world.wait(30)

    (advice,) = (advice for advice in list_advice(world.view) if advice.Reason == "lost-copy")
    assert f"{advice.Names[0]} on host-{home} may have writes" in advice.Message


def test_unused_volume_without_a_backup_is_a_warning_and_keeps_its_home(world) -> None:
    home = world.run(app("db", PG))
    world.call(remove_service(world.env, "shop_db"))
    world.lose(home)

    (group,) = world.recover(home).Groups

    assert group.Warnings == ["the volume shop_pg has no backup; no service mounts it any more"]
    assert (group.Problems, group.OperationID, get_homes(world)) == ([], "", {"shop_pg": home})


def test_dump_of_a_removed_service_is_a_warning_and_keeps_its_home(world) -> None:
    home = world.run(app("db", PG))
    world.back_up("shop_pg", IsDump=True)
    world.call(remove_service(world.env, "shop_db"))
    world.lose(home)

    (group,) = world.recover(home).Groups

    assert (group.Problems, group.OperationID, get_homes(world)) == ([], "", {"shop_pg": home})
    assert "shop_pg is not restored" in group.Warnings[0]
