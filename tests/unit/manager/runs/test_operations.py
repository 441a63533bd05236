"""One-off tasks and requested runs under the leader's real loops, with simulated nodes."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.dispatcher.core.member_names import list_dns_names
from manager.networks.operations import remove_network
from manager.orchestrator.drain.operations import build_plan, drain_node
from manager.runs import operations
from manager.runs.core.one_off import check_node
from manager.services.remove import remove_service
from manager.state.objects.node import NodeVolume, node_volume_id
from manager.state.queries.targets import is_target
from manager.tasks.queries import list_tasks
from skep.api.errors import Conflict, InvalidArgument
from skep.api.filters import Filters
from skep.api.types.auth.access import Quota
from skep.api.types.cluster.runs import LEASE_S, UNKNOWN_OUTCOME, JobRunState, OneOffRequest
from skep.api.types.data.claims import CLAIMED_VOLUMES_LABEL
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.nodes import DrainRequest
from skep.api.types.tasks import TaskState
from tests.stateful.invariants import live_tasks
from tests.unit.manager.access.admission.harness import (
    IN_SHOP,
    Teams,
    container,
    labels,
    mount,
    network,
    port,
    refused,
    replicas,
    task,
)

WEB = "shop_web"
DATA = mount("volume", "shop_data")
STATEFUL = (labels({"skep.stateful": "true"}), mount("volume", "shop_data{{.Task.Slot}}"))
JOB = {"Mode": {"ReplicatedJob": {}}}
YEARLY = labels({"skep.schedule": "0 3 1 1 *"})


def create_web(teams, *changes):
    teams.create("root", WEB, IN_SHOP, *changes)
    teams.wait(2)


def update_web(teams, *changes, **options):
    teams.change("root", WEB, *changes, **options)
    teams.wait(2)


def list_replicas(teams):
    return sorted(live_tasks(teams.view, teams.find(WEB)), key=lambda replica: replica.slot)


def create_one_off(teams, user="root", **fields):
    request = OneOffRequest(**{"Cmd": ["sh"], **fields})
    created = teams.call(operations.create_one_off(teams.env_of(user), WEB, request))
    teams.wait(1)
    return teams.view.tasks.require(created.ID)


def start_one_off(teams, user="root", **fields):
    created = create_one_off(teams, user, **fields)
    teams.call(operations.start_one_off(teams.env_of(user), created.id))
    teams.wait(1)
    return teams.view.tasks.require(created.id)


def renew(teams, one_off, seconds=1):
    """Keep a task for some time, and return its state."""
    for _ in range(seconds):
        teams.wait(1)
        status = teams.call(operations.renew_one_off(teams.env, one_off.id))
    return status


def is_gone(teams, one_off):
    containers = teams.agents[one_off.node_id].containers
    return one_off.id not in teams.view.tasks and one_off.id not in containers


def report_volume(teams, node_id):
    name = "shop_data"
    volume = NodeVolume(id=node_volume_id(node_id, name), node_id=node_id, name=name, owner="shop")
    teams.call(teams.env.store.update(lambda tx: tx.node_volumes.create(volume)))


def run_job(teams, user="root"):
    return teams.call(operations.run_job(teams.env_of(user), WEB))


def get_job_state(teams, iteration=None):
    return operations.inspect_job_run(teams.env, WEB, iteration).State


@pytest.fixture
def teams():
    teams = Teams()
    yield teams
    teams.close()


def test_task_waits_for_its_client_to_attach(teams) -> None:
    create_web(teams)

    assert renew(teams, create_one_off(teams), 3).State is TaskState.READY


def test_task_gets_no_traffic_name_port_or_health_check(teams) -> None:
    teams.add_network("root", "shop_net", **IN_SHOP)
    route = labels({"skep.http.port": "80", "skep.http.host": "a.shop.test"})
    create_web(teams, network("shop_net", "web"), port(8000), port(8001, "host"), route)
    update_web(teams, container(Hostname="shop"))

    one_off = start_one_off(teams)

    (attachment,) = one_off.networks
    names = list_dns_names(one_off, attachment.network_id, teams.view.nodes.get(one_off.node_id))
    assert (one_off.status.State, is_target(one_off)) == (TaskState.RUNNING, False)
    assert (names, one_off.endpoint.Ports) == ((one_off.name, one_off.id[:12]), [])
    assert one_off.spec.ContainerSpec.Healthcheck.Test == ["NONE"]
    assert "skep.http.port" not in one_off.service_labels


def test_task_is_no_replica_and_outlasts_an_update(teams) -> None:
    create_web(teams, replicas(3), task(Placement={"MaxReplicas": 1}))
    one_off = start_one_off(teams)

    update_web(teams, container(Image="v2"))
    status = renew(teams, one_off, 30)

    states = [(t.spec.ContainerSpec.Image, t.status.State) for t in list_replicas(teams)]
    assert (states, status.State) == ([("v2", TaskState.RUNNING)] * 3, TaskState.RUNNING)
    assert teams.find(WEB).update_status.State == "completed"


def test_task_needs_no_replica_and_no_dependency_and_is_not_restarted(teams) -> None:
    create_web(teams, replicas(0), labels({"skep.depends_on": "shop_missing"}))
    one_off = start_one_off(teams)
    assert one_off.status.State is TaskState.RUNNING

    teams.agents[one_off.node_id].kill_all()
    renew(teams, one_off, 10)

    assert [t.status.State for t in teams.view.tasks] == [TaskState.FAILED]


def test_task_that_fits_no_node_says_why(teams) -> None:
    create_web(teams, task(Placement={"Constraints": ["node.labels.gpu==yes"]}))

    assert "constraints not satisfied" in renew(teams, create_one_off(teams)).Err


@pytest.mark.parametrize(
    "fields", [{"Cmd": []}, {"Env": ["A"]}, {"WorkingDir": "a"}, {"Slot": "2"}, {"Slot": "nowhere"}]
)
def test_invalid_request_creates_nothing(teams, fields) -> None:
    create_web(teams)

    with pytest.raises(InvalidArgument):
        create_one_off(teams, **fields)

    assert len(teams.view.tasks) == 1


def test_replica_cannot_be_removed_as_a_one_off(teams) -> None:
    create_web(teams)

    with pytest.raises(InvalidArgument, match="not a one-off task"):
        teams.call(operations.remove_one_off(teams.env, list_replicas(teams)[0].id))


def test_old_node_is_refused_piped_input(teams) -> None:
    create_web(teams)
    one_off = create_one_off(teams, OpenStdin=True)
    node = teams.view.nodes.require(one_off.node_id)
    engine = replace(node.description.Engine, EngineVersion="0.3.0")

    with pytest.raises(Conflict, match="cannot pipe input"):
        check_node(one_off, replace(node, description=replace(node.description, Engine=engine)))


def test_task_runs_on_the_claim_of_its_slot_also_without_replicas(teams) -> None:
    create_web(teams, replicas(2), *STATEFUL)
    node_id = list_replicas(teams)[1].node_id
    with pytest.raises(InvalidArgument, match=r"name one, as in shop_web\.1"):
        create_one_off(teams)
    update_web(teams, replicas(0))

    one_off = start_one_off(teams, Slot="2")

    assert (one_off.node_id, one_off.slot) == (node_id, 2)
    assert one_off.service_labels[CLAIMED_VOLUMES_LABEL] == "shop_data2"


def test_task_never_leaves_data_that_is_out_of_reach(teams) -> None:
    create_web(teams, *STATEFUL)
    teams.cut_off(list_replicas(teams)[0].node_id, loses_power=True)
    teams.wait(30)

    with pytest.raises(Conflict, match=r"is on node host-.*, which is down"):
        create_one_off(teams)


def test_task_runs_where_a_crashing_service_last_ran(teams) -> None:
    create_web(teams, DATA, task(RestartPolicy={"Condition": "none"}))
    node_id = list_replicas(teams)[0].node_id
    teams.agents[node_id].kill_all()
    teams.wait(2)

    assert [start_one_off(teams).node_id for _ in range(3)] == [node_id] * 3


def test_task_finds_a_reported_volume_and_does_not_guess_between_two(teams) -> None:
    first, second, third = teams.agents
    create_web(teams, DATA, replicas(0))
    report_volume(teams, third)
    assert create_one_off(teams).node_id == third

    report_volume(teams, second)

    with pytest.raises(Conflict, match="name the node"):
        create_one_off(teams)
    with pytest.raises(Conflict, match="does not have the volume shop_data"):
        create_one_off(teams, Slot=f"host-{first}")
    assert create_one_off(teams, Slot=f"host-{second}").node_id == second


def test_removed_task_is_stopped_and_deleted(teams) -> None:
    create_web(teams)
    one_off = start_one_off(teams)

    teams.call(operations.remove_one_off(teams.env, one_off.id))
    teams.wait(1)

    assert is_gone(teams, one_off)


@pytest.mark.parametrize("has_new_leader", [False, True])
def test_task_lives_as_long_as_its_client(teams, has_new_leader) -> None:
    create_web(teams)
    one_off = start_one_off(teams)
    if has_new_leader:
        teams.replace_leader(2 * LEASE_S, from_snapshot=True)
    assert renew(teams, one_off, 45).State is TaskState.RUNNING
    if has_new_leader:
        teams.replace_leader(1, from_snapshot=False)

    teams.wait(LEASE_S + 3)

    assert is_gone(teams, one_off)


def test_client_learns_of_a_lost_node_which_removes_the_container_on_its_return(teams) -> None:
    create_web(teams)
    one_off = start_one_off(teams)
    teams.cut_off(one_off.node_id, loses_power=False)

    status = renew(teams, one_off, 30)
    teams.wait(LEASE_S + 3)

    assert (status.State, status.ExitCode) == (TaskState.SHUTDOWN, None)
    assert status.Err == f"node {status.Node} is down: {UNKNOWN_OUTCOME}"
    assert one_off.id not in teams.view.tasks
    teams.reconnect(one_off.node_id)
    teams.wait(2)
    assert is_gone(teams, one_off)


def test_task_ends_with_its_service(teams) -> None:
    create_web(teams)
    one_off = start_one_off(teams)

    teams.call(remove_service(teams.env, WEB))

    assert renew(teams, one_off, 3).Err == "service shop_web was removed"
    assert (len(teams.view.services), renew(teams, one_off).State) == (0, TaskState.SHUTDOWN)


def test_task_does_not_keep_a_network_that_its_service_has_left(teams) -> None:
    teams.add_network("root", "shop_net", **IN_SHOP)
    create_web(teams, network("shop_net"))
    one_off = start_one_off(teams)
    update_web(teams, IN_SHOP, is_whole=True)
    renew(teams, one_off, 10)

    teams.call(remove_network(teams.env, "shop_net"))

    assert renew(teams, one_off, 3).Err == "one of its networks was removed"


def test_plan_of_a_drain_does_not_move_the_task(teams) -> None:
    create_web(teams)
    one_off = start_one_off(teams)

    plan = build_plan(teams.view, [one_off.node_id], DrainRequest(), teams.env.store.now_ns())

    (move,) = (move for move in plan.Moves if one_off.id == move.ID)
    assert (move.To, move.Reason) == ("", "the one-off task may finish until the deadline")
    assert (len(plan.Moves), plan.Hazards) == (2, [])


def test_task_is_in_the_list_of_its_node_only(teams) -> None:
    create_web(teams)
    one_off = start_one_off(teams)

    def list_slots(name, value):
        page = teams.call(list_tasks(teams.env, Filters({name: (value,)})))
        return sorted(listed.Slot for listed in page.items)

    assert list_slots("node", one_off.node_id) == [0, 1]
    assert list_slots("service", WEB) == list_slots("label", f"{NAMESPACE_LABEL}=shop") == [1]


def test_drain_waits_for_the_task_until_its_deadline(teams) -> None:
    create_web(teams)
    one_off = start_one_off(teams)

    teams.call(drain_node(teams.env, one_off.node_id, DrainRequest(Deadline=15 * 10**9)))

    assert renew(teams, one_off, 10).State is TaskState.RUNNING
    assert renew(teams, one_off, 10).Err.endswith("was drained")
    assert teams.view.nodes.require(one_off.node_id).drain.forced == [one_off.name]


@pytest.mark.parametrize("user", ["olga", "bob"])
def test_task_needs_the_right_to_exec_in_its_scope(teams, user) -> None:
    create_web(teams)
    one_off = start_one_off(teams, "alice")

    with refused("exec"):
        create_one_off(teams, user)
    with refused("exec"):
        teams.call(operations.remove_one_off(teams.env_of(user), one_off.id))


def test_task_needs_the_entitlements_of_its_service(teams) -> None:
    create_web(teams, container(CapabilityAdd=["CAP_SYS_ADMIN"]))

    with refused("entitlement"):
        create_one_off(teams, "alice")
    assert start_one_off(teams, "erin").status.State is TaskState.RUNNING


def test_tasks_count_towards_the_quota(teams) -> None:
    teams.apply(Quota=Quota(Tasks=2))
    create_web(teams)
    start_one_off(teams, "alice")

    with refused("would use 3 tasks, but its quota allows 2"):
        create_one_off(teams, "alice")


def test_operator_runs_a_scheduled_job_without_changing_its_spec(teams) -> None:
    create_web(teams, JOB, YEARLY)
    before = teams.find(WEB)

    iteration = run_job(teams, "olga").Iteration
    assert get_job_state(teams) is JobRunState.RUNNING
    teams.wait(5)

    after = teams.find(WEB)
    assert (get_job_state(teams), after.job.iteration) == (JobRunState.COMPLETE, iteration)
    assert (after.spec, after.spec_version) == (before.spec, before.spec_version)
    assert after.job.considered_ns == (before.job.considered_ns or before.job.started_ns)


@pytest.mark.parametrize("changes", [(JOB, YEARLY), (JOB,), ({"Mode": {"GlobalJob": {}}},)])
def test_running_job_refuses_another_run(teams, changes) -> None:
    create_web(teams, *changes)
    teams.wait(5)
    run_job(teams)

    with pytest.raises(Conflict, match="still running"):
        run_job(teams)
    teams.wait(5)
    assert get_job_state(teams) is JobRunState.COMPLETE


def test_overlap_policy_replaces_or_awaits_the_current_run(teams) -> None:
    create_web(teams, JOB, YEARLY, labels({"skep.schedule.overlap": "replace"}))
    first = run_job(teams).Iteration
    teams.wait(1)

    assert (run_job(teams).Iteration, get_job_state(teams, first)) == (first + 1, "replaced")
    teams.change("root", WEB, labels({"skep.schedule.overlap": "wait"}))
    assert run_job(teams).MustWait


@pytest.mark.parametrize(
    ("policy", "state"),
    [({"Condition": "none"}, "failed"), ({"MaxAttempts": 2}, "failed"), ({}, "retrying")],
)
def test_failed_run_has_a_result_whatever_its_restart_policy(teams, policy, state) -> None:
    teams.crashing_images.add("v1")
    create_web(teams, JOB, YEARLY, task(RestartPolicy=policy))

    run_job(teams)
    teams.wait(30)

    assert get_job_state(teams) == state


def test_service_that_is_no_job_needs_a_command(teams) -> None:
    create_web(teams)

    with pytest.raises(InvalidArgument, match="not a job"):
        run_job(teams)
