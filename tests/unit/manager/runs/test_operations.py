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
from skep.api.types.access import Quota
from skep.api.types.claims import CLAIMED_VOLUMES_LABEL
from skep.api.types.nodes import DrainRequest
from skep.api.types.runs import LEASE_S, UNKNOWN_OUTCOME, JobRunState, OneOffRequest
from skep.api.types.stacks import NAMESPACE_LABEL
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


class Runs(Teams):
    """The simulated cluster, with the operations of `skep run` on one service."""

    def add(self, *changes):
        self.create("root", WEB, IN_SHOP, *changes)
        self.wait(2)

    def edit(self, *changes, **options):
        self.change("root", WEB, *changes, **options)
        self.wait(2)

    def list_replicas(self):
        return sorted(live_tasks(self.view, self.find(WEB)), key=lambda replica: replica.slot)

    def create_one_off(self, user="root", **fields):
        request = OneOffRequest(**{"Cmd": ["sh"], **fields})
        created = self.call(operations.create_one_off(self.env_of(user), WEB, request))
        self.wait(1)
        return self.view.tasks.require(created.ID)

    def start_one_off(self, user="root", **fields):
        created = self.create_one_off(user, **fields)
        self.call(operations.start_one_off(self.env_of(user), created.id))
        self.wait(1)
        return self.view.tasks.require(created.id)

    def renew(self, one_off, seconds=1):
        """Keep a task for some time, and return its state."""
        for _ in range(seconds):
            self.wait(1)
            status = self.call(operations.renew_one_off(self.env, one_off.id))
        return status

    def is_gone(self, one_off):
        containers = self.agents[one_off.node_id].containers
        return one_off.id not in self.view.tasks and one_off.id not in containers

    def report_volume(self, node_id):
        name = "shop_data"
        volume = NodeVolume(
            id=node_volume_id(node_id, name), node_id=node_id, name=name, owner="shop"
        )
        self.call(self.env.store.update(lambda tx: tx.node_volumes.create(volume)))

    def run_job(self, user="root"):
        return self.call(operations.run_job(self.env_of(user), WEB))

    def get_job_state(self, iteration=None):
        return operations.inspect_job_run(self.env, WEB, iteration).State


@pytest.fixture
def runs():
    cluster = Runs()
    yield cluster
    cluster.close()


def test_task_waits_for_its_client_to_attach(runs) -> None:
    runs.add()

    assert runs.renew(runs.create_one_off(), 3).State is TaskState.READY


def test_task_gets_no_traffic_name_port_or_health_check(runs) -> None:
    runs.add_network("root", "shop_net", **IN_SHOP)
    route = labels({"skep.http.port": "80", "skep.http.host": "a.shop.test"})
    runs.add(network("shop_net", "web"), port(8000), port(8001, "host"), route)
    runs.edit(container(Hostname="shop"))

    one_off = runs.start_one_off()

    (attachment,) = one_off.networks
    names = list_dns_names(one_off, attachment.network_id, runs.view.nodes.get(one_off.node_id))
    assert (one_off.status.State, is_target(one_off)) == (TaskState.RUNNING, False)
    assert (names, one_off.endpoint.Ports) == ((one_off.name, one_off.id[:12]), [])
    assert one_off.spec.ContainerSpec.Healthcheck.Test == ["NONE"]
    assert "skep.http.port" not in one_off.service_labels


def test_task_is_no_replica_and_outlasts_an_update(runs) -> None:
    runs.add(replicas(3), task(Placement={"MaxReplicas": 1}))
    one_off = runs.start_one_off()

    runs.edit(container(Image="v2"))
    status = runs.renew(one_off, 30)

    states = [(t.spec.ContainerSpec.Image, t.status.State) for t in runs.list_replicas()]
    assert (states, status.State) == ([("v2", TaskState.RUNNING)] * 3, TaskState.RUNNING)
    assert runs.find(WEB).update_status.State == "completed"


def test_task_needs_no_replica_and_no_dependency_and_is_not_restarted(runs) -> None:
    runs.add(replicas(0), labels({"skep.depends_on": "shop_missing"}))
    one_off = runs.start_one_off()
    assert one_off.status.State is TaskState.RUNNING

    runs.agents[one_off.node_id].kill_all()
    runs.renew(one_off, 10)

    assert [t.status.State for t in runs.view.tasks] == [TaskState.FAILED]


def test_task_that_fits_no_node_says_why(runs) -> None:
    runs.add(task(Placement={"Constraints": ["node.labels.gpu==yes"]}))

    assert "constraints not satisfied" in runs.renew(runs.create_one_off()).Err


@pytest.mark.parametrize(
    "fields", [{"Cmd": []}, {"Env": ["A"]}, {"WorkingDir": "a"}, {"Slot": "2"}, {"Slot": "nowhere"}]
)
def test_invalid_request_creates_nothing(runs, fields) -> None:
    runs.add()

    with pytest.raises(InvalidArgument):
        runs.create_one_off(**fields)

    assert len(runs.view.tasks) == 1


def test_replica_cannot_be_removed_as_a_one_off(runs) -> None:
    runs.add()

    with pytest.raises(InvalidArgument, match="not a one-off task"):
        runs.call(operations.remove_one_off(runs.env, runs.list_replicas()[0].id))


def test_old_node_is_refused_piped_input(runs) -> None:
    runs.add()
    one_off = runs.create_one_off(OpenStdin=True)
    node = runs.view.nodes.require(one_off.node_id)
    engine = replace(node.description.Engine, EngineVersion="0.3.0")

    with pytest.raises(Conflict, match="cannot pipe input"):
        check_node(one_off, replace(node, description=replace(node.description, Engine=engine)))


def test_task_runs_on_the_claim_of_its_slot_also_without_replicas(runs) -> None:
    runs.add(replicas(2), *STATEFUL)
    node_id = runs.list_replicas()[1].node_id
    with pytest.raises(InvalidArgument, match=r"name one, as in shop_web\.1"):
        runs.create_one_off()
    runs.edit(replicas(0))

    one_off = runs.start_one_off(Slot="2")

    assert (one_off.node_id, one_off.slot) == (node_id, 2)
    assert one_off.service_labels[CLAIMED_VOLUMES_LABEL] == "shop_data2"


def test_task_never_leaves_data_that_is_out_of_reach(runs) -> None:
    runs.add(*STATEFUL)
    runs.cut_off(runs.list_replicas()[0].node_id, loses_power=True)
    runs.wait(30)

    with pytest.raises(Conflict, match=r"is on node host-.*, which is down"):
        runs.create_one_off()


def test_task_runs_where_a_crashing_service_last_ran(runs) -> None:
    runs.add(DATA, task(RestartPolicy={"Condition": "none"}))
    node_id = runs.list_replicas()[0].node_id
    runs.agents[node_id].kill_all()
    runs.wait(2)

    assert [runs.start_one_off().node_id for _ in range(3)] == [node_id] * 3


def test_task_finds_a_reported_volume_and_does_not_guess_between_two(runs) -> None:
    first, second, third = runs.agents
    runs.add(DATA, replicas(0))
    runs.report_volume(third)
    assert runs.create_one_off().node_id == third

    runs.report_volume(second)

    with pytest.raises(Conflict, match="name the node"):
        runs.create_one_off()
    with pytest.raises(Conflict, match="does not have the volume shop_data"):
        runs.create_one_off(Slot=f"host-{first}")
    assert runs.create_one_off(Slot=f"host-{second}").node_id == second


def test_removed_task_is_stopped_and_deleted(runs) -> None:
    runs.add()
    one_off = runs.start_one_off()

    runs.call(operations.remove_one_off(runs.env, one_off.id))
    runs.wait(1)

    assert runs.is_gone(one_off)


@pytest.mark.parametrize("has_new_leader", [False, True])
def test_task_lives_as_long_as_its_client(runs, has_new_leader) -> None:
    runs.add()
    one_off = runs.start_one_off()
    if has_new_leader:
        runs.replace_leader(2 * LEASE_S, from_snapshot=True)
    assert runs.renew(one_off, 45).State is TaskState.RUNNING
    if has_new_leader:
        runs.replace_leader(1, from_snapshot=False)

    runs.wait(LEASE_S + 3)

    assert runs.is_gone(one_off)


def test_client_learns_of_a_lost_node_which_removes_the_container_on_its_return(runs) -> None:
    runs.add()
    one_off = runs.start_one_off()
    runs.cut_off(one_off.node_id, loses_power=False)

    status = runs.renew(one_off, 30)
    runs.wait(LEASE_S + 3)

    assert (status.State, status.ExitCode) == (TaskState.SHUTDOWN, None)
    assert status.Err == f"node {status.Node} is down: {UNKNOWN_OUTCOME}"
    assert one_off.id not in runs.view.tasks
    runs.reconnect(one_off.node_id)
    runs.wait(2)
    assert runs.is_gone(one_off)


def test_task_ends_with_its_service(runs) -> None:
    runs.add()
    one_off = runs.start_one_off()

    runs.call(remove_service(runs.env, WEB))

    assert runs.renew(one_off, 3).Err == "service shop_web was removed"
    assert (len(runs.view.services), runs.renew(one_off).State) == (0, TaskState.SHUTDOWN)


def test_task_does_not_keep_a_network_that_its_service_has_left(runs) -> None:
    runs.add_network("root", "shop_net", **IN_SHOP)
    runs.add(network("shop_net"))
    one_off = runs.start_one_off()
    runs.edit(IN_SHOP, is_whole=True)
    runs.renew(one_off, 10)

    runs.call(remove_network(runs.env, "shop_net"))

    assert runs.renew(one_off, 3).Err == "one of its networks was removed"


def test_plan_of_a_drain_does_not_move_the_task(runs) -> None:
    runs.add()
    one_off = runs.start_one_off()

    plan = build_plan(runs.view, [one_off.node_id], DrainRequest(), runs.env.store.now_ns())

    (move,) = (move for move in plan.Moves if one_off.id == move.ID)
    assert (move.To, move.Reason) == ("", "the one-off task may finish until the deadline")
    assert (len(plan.Moves), plan.Hazards) == (2, [])


def test_task_is_in_the_list_of_its_node_only(runs) -> None:
    runs.add()
    one_off = runs.start_one_off()

    def list_slots(name, value):
        page = runs.call(list_tasks(runs.env, Filters({name: (value,)})))
        return sorted(listed.Slot for listed in page.items)

    assert list_slots("node", one_off.node_id) == [0, 1]
    assert list_slots("service", WEB) == list_slots("label", f"{NAMESPACE_LABEL}=shop") == [1]


def test_drain_waits_for_the_task_until_its_deadline(runs) -> None:
    runs.add()
    one_off = runs.start_one_off()

    runs.call(drain_node(runs.env, one_off.node_id, DrainRequest(Deadline=15 * 10**9)))

    assert runs.renew(one_off, 10).State is TaskState.RUNNING
    assert runs.renew(one_off, 10).Err.endswith("was drained")
    assert runs.view.nodes.require(one_off.node_id).drain.forced == [one_off.name]


@pytest.mark.parametrize("user", ["olga", "bob"])
def test_task_needs_the_right_to_exec_in_its_scope(runs, user) -> None:
    runs.add()
    one_off = runs.start_one_off("alice")

    with refused("exec"):
        runs.create_one_off(user)
    with refused("exec"):
        runs.call(operations.remove_one_off(runs.env_of(user), one_off.id))


def test_task_needs_the_entitlements_of_its_service(runs) -> None:
    runs.add(container(CapabilityAdd=["CAP_SYS_ADMIN"]))

    with refused("entitlement"):
        runs.create_one_off("alice")
    assert runs.start_one_off("erin").status.State is TaskState.RUNNING


def test_tasks_count_towards_the_quota(runs) -> None:
    runs.apply(Quota=Quota(Tasks=2))
    runs.add()
    runs.start_one_off("alice")

    with refused("would use 3 tasks, but its quota allows 2"):
        runs.create_one_off("alice")


def test_operator_runs_a_scheduled_job_without_changing_its_spec(runs) -> None:
    runs.add(JOB, YEARLY)
    before = runs.find(WEB)

    iteration = runs.run_job("olga").Iteration
    assert runs.get_job_state() is JobRunState.RUNNING
    runs.wait(5)

    after = runs.find(WEB)
    assert (runs.get_job_state(), after.job.iteration) == (JobRunState.COMPLETE, iteration)
    assert (after.spec, after.spec_version) == (before.spec, before.spec_version)
    assert after.job.considered_ns == (before.job.considered_ns or before.job.started_ns)


@pytest.mark.parametrize("changes", [(JOB, YEARLY), (JOB,), ({"Mode": {"GlobalJob": {}}},)])
def test_running_job_refuses_another_run(runs, changes) -> None:
    runs.add(*changes)
    runs.wait(5)
    runs.run_job()

    with pytest.raises(Conflict, match="still running"):
        runs.run_job()
    runs.wait(5)
    assert runs.get_job_state() is JobRunState.COMPLETE


def test_overlap_policy_replaces_or_awaits_the_current_run(runs) -> None:
    runs.add(JOB, YEARLY, labels({"skep.schedule.overlap": "replace"}))
    first = runs.run_job().Iteration
    runs.wait(1)

    assert (runs.run_job().Iteration, runs.get_job_state(first)) == (first + 1, "replaced")
    runs.change("root", WEB, labels({"skep.schedule.overlap": "wait"}))
    assert runs.run_job().MustWait


@pytest.mark.parametrize(
    ("policy", "state"),
    [({"Condition": "none"}, "failed"), ({"MaxAttempts": 2}, "failed"), ({}, "retrying")],
)
def test_failed_run_has_a_result_whatever_its_restart_policy(runs, policy, state) -> None:
    runs.crashing_images.add("v1")
    runs.add(JOB, YEARLY, task(RestartPolicy=policy))

    runs.run_job()
    runs.wait(30)

    assert runs.get_job_state() == state


def test_service_that_is_no_job_needs_a_command(runs) -> None:
    runs.add()

    with pytest.raises(InvalidArgument, match="not a job"):
        runs.run_job()
