"""A deploy takes PostgreSQL to a new major version with all its rows, or leaves the old one."""

from __future__ import annotations

import pytest

from manager.data.moves.start import move_volumes
from manager.data.status.core.findings import check_data
from manager.dispatcher.core.assign import get_task_access
from manager.stacks.deploy import deploy_stack
from manager.stacks.status import inspect_stack
from manager.state.objects.access import ACCESS_SETTINGS_ID
from manager.state.queries.volume_operations import VolumeBusy
from skep.api.access.principal import SYSTEM
from skep.api.recipes.inventory import NOT_COMPARED
from skep.api.types.cluster.assignments import Confinement
from skep.api.types.data.volume_operations import MoveRequest
from skep.api.types.data.volume_steps import InstallVolume, StageDump
from skep.api.types.deploys.stacks import DeployState as S
from skep.api.types.deploys.stacks import StackDeployRequest
from tests.stateful.specs import with_container
from tests.unit.manager.data.major_upgrades.world import LOAD_S, members, single
from tests.unit.manager.data.restores.copies import keep_copy
from tests.unit.manager.data.restores.world import find_other
from tests.unit.manager.orchestrator.claims.world import app
from tests.unit.manager.stacks.databases import rotate
from tests.unit.manager.stacks.harness import BROKEN, stack

BOTH = pytest.mark.parametrize("database", [single, members])


def wait_for_last_load(world):
    world.wait_for("old server alone")
    world.wait_for("loading")


@pytest.mark.slow_cases
@BOTH
def test_upgrade_keeps_all_rows_and_the_old_data(world, database):
    world.install(database(17))
    home, _ = world.find_server()

    assert world.upgrade(database(18)) is S.DEPLOYED

    world.check_serves(18)
    assert world.read(home)["shop_rows.replaced"].startswith("17:")
    assert not any(name.startswith("skep-staging") for name in world.read(home))
    assert world.start(stack(database(18))).IsUnchanged


def test_old_server_serves_during_the_rehearsal_which_gives_the_length_of_the_stop(world):
    world.install(single(17))
    world.start_upgrade(single(18))
    world.wait_for("loading")
    before = world.acknowledged

    world.wait_for("stopping shop_db")

    *_, note = inspect_stack(world.env, "shop").Services[0].Notes
    assert world.acknowledged >= before + 10 * (LOAD_S - 1)
    assert LOAD_S < int(note.removesuffix(" s").rpartition(" ")[2]) < 15


@pytest.mark.slow_cases
@BOTH
@pytest.mark.parametrize("number", [1, 2])
def test_failed_load_leaves_the_old_server(world, database, number):
    world.install(database(17))
    tasks, world.failing_load = world.list_task_ids("db"), number

    assert world.upgrade(database(18)) is S.ROLLED_BACK

    assert world.find_server() is not None
    assert (world.list_task_ids("db") == tasks) is (number == 1)
    assert "the load has failed" in world.revision.Reason
    world.check_serves(17)


@pytest.mark.slow
def test_load_without_a_comparison_is_no_proof(world):
    world.install(single(17))
    world.verdict = f"{NOT_COMPARED}the dump has no inventory"

    assert world.upgrade(single(18)) is S.ROLLED_BACK

    assert "was not compared" in world.revision.Reason


@pytest.mark.slow
@BOTH
def test_server_that_is_unhealthy_in_the_rehearsal_stops_nothing(world, database):
    world.install(database(17))
    world.start_upgrade(database(18))
    world.wait_for("loading")
    world.wait(2)
    world.keep_unhealthy("postgres:18")

    assert (world.settle(), world.operation.stopped_ns) == (S.ROLLED_BACK, 0)
    assert "starting the new server" in world.revision.Reason


def test_move_during_an_upgrade_is_refused_for_that_upgrade(world):
    world.install(single(17))
    world.start_upgrade(single(18))
    wait_for_last_load(world)

    with pytest.raises(VolumeBusy, match="the upgrade of shop_db is in progress"):
        world.call(move_volumes(world.env, MoveRequest(Volumes=["shop_rows"])))


def test_status_does_not_call_an_upgrade_a_restore(world):
    world.install(single(17))
    world.start_upgrade(single(18))
    wait_for_last_load(world)

    [finding] = check_data(world.view, world.env.store.now_ns())

    assert finding.Message.startswith("the upgrade is finishing")


def test_recovery_names_the_copy_from_before_an_upgrade_with_its_version(world):
    world.install(single(17))
    home, _ = world.find_server()
    keep_copy(world, find_other(home), "shop_rows", age_h=1)
    world.upgrade(single(18))
    world.lose(home)

    problems = world.start_recovery(home, DryRun=True, UseCopies=True).Groups[0].Problems
    [problem] = [text for text in problems if text.startswith("the volume shop_rows ")]

    assert "skep volume restore shop_rows --from-copy shop_rows.moved-k3x9q2mw" in problem
    assert "has the files of PostgreSQL 17" in problem


@pytest.mark.parametrize("is_older", [True, False])
def test_restore_of_a_copy_from_before_an_upgrade_warns_of_its_version(world, is_older):
    world.install(single(17))
    home, _ = world.find_server()
    world.upgrade(single(18))
    keep_copy(world, home, "shop_rows", age_h=int(is_older))
    [replaced] = [name for name in world.agents[home].disk.volumes if ".replaced-" in name]

    def is_warned(copy):
        plan = world.start_restore("shop_rows", Copy=copy, Replace=True, DryRun=True)
        return any("has the files of PostgreSQL 17" in warning for warning in plan.Warnings)

    assert (is_warned("shop_rows.moved-k3x9q2mw"), is_warned(replaced)) == (is_older, True)


def test_restore_of_a_later_copy_under_the_former_version_warns(world):
    world.install(single(17))
    home, _ = world.find_server()
    world.upgrade(single(18))
    keep_copy(world, home, "shop_rows", kind="lost")
    world.update("db", world.operation.upgrade.old.spec)

    plan = world.start_restore("shop_rows", Copy="shop_rows.lost-k3x9q2mw", Replace=True)

    assert any("may have the files of PostgreSQL 18" in warning for warning in plan.Warnings)


def reject_tasks(world):
    for agent in world.agents.values():
        agent.missing_images.add("postgres:18")


def keep_unhealthy(world):
    world.keep_unhealthy("postgres:18")


@pytest.mark.slow
@pytest.mark.parametrize(("database", "fault"), [(single, reject_tasks), (members, keep_unhealthy)])
def test_server_that_can_take_no_write_gives_way_to_the_old_one(world, database, fault):
    world.install(database(17))
    world.start_upgrade(database(18))
    wait_for_last_load(world)
    world.wait(2)
    fault(world)

    assert world.settle() is S.ROLLED_BACK

    assert "is back on PostgreSQL 17" in world.revision.Reason
    assert inspect_stack(world.env, "shop").Services[0].IsUpgraded is False
    world.check_serves(17)


@pytest.mark.slow
def test_single_server_stays_once_it_has_started_since_clients_reach_it_unhealthy(world):
    world.install(single(17))
    world.start_upgrade(single(18))
    wait_for_last_load(world)
    world.wait(2)
    keep_unhealthy(world)

    assert world.settle() is S.ROLLED_BACK

    [status] = inspect_stack(world.env, "shop").Services
    assert ("the new version stays" in status.Notes[-1], status.IsUpgraded) == (True, True)
    assert world.images["db"] == ["postgres:18"]


@pytest.mark.slow
@BOTH
def test_failure_of_a_client_rolls_back_all_but_the_database(world, database):
    world.install(database(17), app("web"))

    assert world.upgrade(database(18), app("web", image=BROKEN)) is S.ROLLED_BACK

    assert "it keeps PostgreSQL 18" in world.revision.Reason
    assert world.images["web"] == ["v1"]
    world.check_serves(18)


@pytest.mark.slow
def test_later_rollback_keeps_the_database(world):
    world.install(single(17), app("web"))
    world.upgrade(single(18), app("web", image="v2"))

    assert "it keeps PostgreSQL 18" in world.start_rollback().Warnings[0]

    assert (world.settle(), world.images["web"]) == (S.DEPLOYED, ["v1"])
    world.check_serves(18)


@pytest.mark.slow
def test_load_gets_a_new_secret_of_the_same_deploy(world):
    world.install(single(17))
    new = stack(single(18, secrets=("shop_key",)), key=b"certificate")

    assert world.deploy(new, Accept=world.list_stops(new)) is S.DEPLOYED

    world.check_serves(18)


@pytest.mark.slow
@pytest.mark.parametrize(
    "timelines", [{2: "timeline 2 standby"}, {1: "timeline 1 standby"}, {3: ""}]
)
def test_group_is_not_dumped_from_a_member_that_may_lack_commits(world, timelines):
    world.install(members(17))
    world.timelines = timelines

    assert world.upgrade(members(18)) is S.ROLLED_BACK

    assert world.nodes.taken.count(StageDump) == 1
    world.check_serves(17)


@pytest.mark.slow
def test_group_does_not_stop_after_a_failover_in_the_rehearsal(world):
    world.install(members(17))
    world.start_upgrade(members(18))
    world.wait_for("loading")
    world.primary = 2

    assert (world.settle(), world.operation.stopped_ns) == (S.ROLLED_BACK, 0)
    assert "changed its primary" in world.revision.Reason


@pytest.mark.slow
def test_service_and_its_secrets_cannot_be_changed_during_its_upgrade(world):
    world.deploy(stack(single(17, secrets=("shop_key",)), key=b"first"))
    world.install(single(17, secrets=("shop_key",)))
    world.start_upgrade(single(18, secrets=("shop_key",)))
    world.wait_for("loading")

    with pytest.raises(VolumeBusy, match="the upgrade of shop_db is in progress"):
        world.update("db", with_container(world.get("db").spec, Env=["A=1"]))
    with pytest.raises(VolumeBusy):
        rotate(world, b"second")


@pytest.mark.slow
@BOTH
def test_failed_install_leaves_the_old_server(world, database):
    world.install(database(17))
    world.nodes.refused_install = "shop_rows"

    assert world.upgrade(database(18)) is S.ROLLED_BACK

    assert InstallVolume in world.nodes.taken
    world.check_serves(17)


@pytest.mark.slow
@BOTH
def test_abort_during_the_stop_ends_only_when_the_old_server_is_back(world, database):
    world.install(database(17))
    world.start_upgrade(database(18))
    wait_for_last_load(world)
    for agent in world.agents.values():
        agent.start_times_s["postgres:17"] = 20

    assert not world.plan_rollback().Hazards
    assert (world.roll_back(), world.find_server() is not None) == (S.ROLLED_BACK, True)


@pytest.mark.slow
def test_load_of_a_restricted_users_image_is_confined(world):
    world.install(single(17))
    env = world.env_of("alice")
    world.call(world.env.store.update(lambda tx: tx.access_settings.remove(ACCESS_SETTINGS_ID)))
    request = StackDeployRequest(Spec=stack(single(18)), Accept=world.list_stops(stack(single(18))))
    world.call(deploy_stack(env, request, SYSTEM))
    world.wait_for("loading")

    [load] = world.view.tasks.by(one_off=world.get("db").id)

    assert get_task_access(load, world.view) == ("shop", Confinement.STACK)
    assert (world.settle(), world.get("db").confinement) == (S.DEPLOYED, Confinement.STACK)


def replace_leader(world):
    world.replace_leader(1)


def cut_power(world):
    node_id = world.operation.target_node_id
    world.lose(node_id)
    world.reconnect(node_id)


def abort(world):
    if not world.revision.State.is_final:
        world.start_rollback()


@pytest.mark.slow
@BOTH
@pytest.mark.parametrize("fault", [replace_leader, cut_power, abort])
@pytest.mark.parametrize("after_s", range(1, 28, 2))
def test_fault_at_any_moment_leaves_one_version_with_all_rows(world, database, fault, after_s):
    world.install(database(17))
    world.nodes.step_s = 0.5
    world.start_upgrade(database(18))
    world.wait(after_s + 1)

    fault(world)

    state = world.settle()
    while world.operation.is_active:
        world.wait(1)
    version = int(world.get("db").spec.TaskTemplate.ContainerSpec.Image[-2:])
    assert version == 18 or state is not S.DEPLOYED
    assert state is S.DEPLOYED or fault is not replace_leader
    world.check_serves(version)
