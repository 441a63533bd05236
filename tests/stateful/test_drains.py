"""Drains and blocked updates, on the manager's real loops in virtual time."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

import pytest
from msgspec.structs import replace

from manager.nodes.queries import inspect_node
from manager.state.objects.task import Task
from manager.tasks.render import to_api
from skep.api.errors import InvalidArgument
from skep.api.types.cluster_networks import EndpointSpec
from skep.api.types.nodes import NodeDescription
from skep.api.types.resources import ResourceObject, ResourceRequirements
from skep.api.types.services import ServiceSpec, UpdateConfig
from skep.api.types.tasks import UNHEALTHY, Placement, TaskState
from tests.stateful.cluster import NODES, Cluster
from tests.stateful.drains import (
    HOST_PORT,
    PORT,
    VOLUME,
    S,
    create,
    drain,
    fail_starting_tasks,
    get_drain_status,
    get_service,
    list_drain_reasons,
    list_running,
    set_availability,
    update,
)
from tests.stateful.specs import BUDGET, with_container
from tests.unit.manager.orchestrator.core.world import GLOBAL, job, replicas, spec

START_FIRST = UpdateConfig(Parallelism=1, Order="start-first")


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    cluster = Cluster()
    yield cluster
    cluster.close()


def create_single(cluster: Cluster, **changes: Any) -> Task:
    create(cluster, spec(replicas(1)), **{"EndpointSpec": PORT, **changes})
    return list_running(cluster)[0]


def test_plain_drain_moves_a_single_replica_without_a_gap(cluster: Cluster) -> None:
    old = create_single(cluster)

    set_availability(cluster, old.node_id, "drain")
    cluster.wait(0.2)
    node = cluster.call(inspect_node(cluster.env, old.node_id))
    cluster.wait(2)

    assert node.Status.Message == f"draining; web.1: {node.Drain.Tasks[0].Reason}"
    (new,) = list_running(cluster)
    assert (
        node.Drain.Tasks[0].Reason == f"waits for its replacement on host-{new.node_id}: starting"
    )
    assert (new.slot, get_drain_status(cluster, old.node_id).State) == (1, "complete")
    assert cluster.disruptions.peaks == {}


def test_writer_of_a_volume_ends_before_its_replacement_starts(cluster: Cluster) -> None:
    writer = with_container(spec(replicas(1), update=START_FIRST), Mounts=VOLUME)
    create(cluster, writer, EndpointSpec=PORT)
    (old,) = list_running(cluster)

    drain(cluster, old.node_id)
    cluster.wait(0.1)
    reasons = list_drain_reasons(cluster, old.node_id)
    states = {task.status.State for task in cluster.view.tasks if task.id != old.id}
    cluster.wait(2)

    assert reasons == ["stopping first, because it writes to the volume data"]
    assert states == {S.READY}
    assert [task.node_id != old.node_id for task in list_running(cluster)] == [True]


@pytest.mark.parametrize(("labels", "peak"), [({BUDGET: "1"}, 1), ({BUDGET: "3"}, 3), ({}, 2)])
def test_two_drains_share_the_budget(cluster: Cluster, labels: dict[str, str], peak: int) -> None:
    create(cluster, spec(replicas(6)), Labels=labels)

    drain(cluster, "w1", "w2")
    cluster.wait(10)

    assert cluster.disruptions.peaks == {"web": peak}
    assert [task.node_id for task in list_running(cluster)] == ["w3"] * 6


def test_drain_and_update_share_the_budget(cluster: Cluster) -> None:
    create(cluster, spec(replicas(6), update=UpdateConfig(Parallelism=0)), Labels={BUDGET: "2"})

    drain(cluster, "w1")
    update(cluster, with_container(get_service(cluster).spec, Image="b"))
    cluster.wait(15)

    assert cluster.disruptions.peaks == {"web": 2}
    assert get_service(cluster).update_status.State == "completed"
    assert get_drain_status(cluster, "w1").State == "complete"


def test_unhealthy_task_leaves_although_the_budget_is_used_up(cluster: Cluster) -> None:
    old = create_single(cluster, EndpointSpec=None, Labels={BUDGET: "0"})
    drain(cluster, old.node_id)
    cluster.wait(5)
    assert list_drain_reasons(cluster, old.node_id)[0].startswith(
        f"waits for the budget ({BUDGET}=0)"
    )

    unhealthy = replace(old, status=replace(old.status, Err=UNHEALTHY))
    cluster.call(cluster.leader.store.update(lambda tx: tx.tasks.update(unhealthy)))
    cluster.wait(2)

    assert get_drain_status(cluster, old.node_id).State == "complete"


@pytest.mark.parametrize("endpoint", [PORT, None])
def test_drain_completes_when_no_node_can_take_the_tasks(
    cluster: Cluster, endpoint: EndpointSpec | None
) -> None:
    pinned = spec(replicas(3), Placement=Placement(Constraints=["node.id==w1"]))
    create(cluster, pinned, EndpointSpec=endpoint)

    set_availability(cluster, "w1", "drain")
    cluster.wait(4)
    status = get_drain_status(cluster, "w1")
    set_availability(cluster, "w1", "active")
    cluster.wait(2)

    assert status.State == "complete"
    assert [task.Name for task in status.PendingTasks] == ["web.1", "web.2", "web.3"]
    assert len(list_running(cluster)) == 3


def test_budget_holds_a_task_until_the_deadline_across_a_leader_change(cluster: Cluster) -> None:
    create(cluster, spec(replicas(3)), EndpointSpec=HOST_PORT, Labels={BUDGET: "0"})
    (old,) = (task for task in list_running(cluster) if task.node_id == "w1")

    drain(cluster, "w1", deadline_s=60)
    cluster.wait(20)
    cluster.replace_leader(5, from_snapshot=True)
    cluster.wait(30)
    reasons = list_drain_reasons(cluster, "w1")
    cluster.wait(6)

    assert "or for a node: no suitable node (" in reasons[0]
    assert (get_drain_status(cluster, "w1").State, get_drain_status(cluster, "w1").ForcedTasks) == (
        "forced",
        [old.name],
    )


def test_drain_waits_for_nodes_that_reconnect_after_a_leader_change(cluster: Cluster) -> None:
    old = create_single(cluster)
    others = [node_id for node_id in NODES if node_id != old.node_id]
    for node_id in others:
        cluster.cut_off(node_id, loses_power=False)
    cluster.replace_leader(1, from_snapshot=False)
    cluster.wait(0.1)

    drain(cluster, old.node_id)
    cluster.wait(6)
    cluster.reconnect(others[0])
    cluster.wait(2)

    assert [task.node_id for task in list_running(cluster)] == others[:1]
    assert cluster.disruptions.peaks == {}


def test_failed_replacement_is_retried_while_the_old_task_serves(cluster: Cluster) -> None:
    old = create_single(cluster)
    drain(cluster, old.node_id)
    cluster.wait(0.2)
    fail_starting_tasks(cluster)

    cluster.wait(3)
    reasons, task_count = list_drain_reasons(cluster, old.node_id), len(cluster.view.tasks)
    cluster.wait(4)

    assert ("failed, and is tried again" in reasons[0], task_count) == (True, 2)
    assert (get_drain_status(cluster, old.node_id).State, cluster.disruptions.peaks) == (
        "complete",
        {},
    )


def test_activation_cancels_the_drain_and_its_replacement(cluster: Cluster) -> None:
    old = create_single(cluster)
    drain(cluster, old.node_id)
    cluster.wait(0.2)

    set_availability(cluster, old.node_id, "active")
    cluster.wait(2)

    assert [task.id for task in list_running(cluster)] == [old.id]
    assert get_drain_status(cluster, old.node_id).State == "cancelled"


def test_drain_ends_when_its_node_is_down(cluster: Cluster) -> None:
    old = create_single(cluster, EndpointSpec=None, Labels={BUDGET: "0"})
    drain(cluster, old.node_id)

    cluster.cut_off(old.node_id, loses_power=True)
    cluster.wait(25)

    status = get_drain_status(cluster, old.node_id)
    assert (status.State, status.Message[:16]) == ("complete", "the node is down")
    assert any(task.node_id != old.node_id for task in list_running(cluster))


def test_global_task_stops_last(cluster: Cluster) -> None:
    create(cluster, spec(GLOBAL), Name="logs")
    old = create_single(cluster)
    (collector,) = (task for task in list_running(cluster, "logs") if task.node_id == old.node_id)

    drain(cluster, old.node_id)
    cluster.wait(0.2)
    reasons = list_drain_reasons(cluster, old.node_id)
    cluster.wait(2)

    assert reasons[-1] == "stops last, because its service is global"
    tasks = cluster.view.tasks
    assert tasks.require(collector.id).ended_ns > tasks.require(old.id).ended_ns > 0


@pytest.mark.parametrize(("is_plain", "state"), [(True, S.SHUTDOWN), (False, S.COMPLETE)])
def test_job_may_finish_except_in_a_plain_drain(
    cluster: Cluster, is_plain: bool, state: TaskState
) -> None:
    create(cluster, spec(job(1)))
    (old,) = list_running(cluster)

    if is_plain:
        set_availability(cluster, old.node_id, "drain")
    else:
        drain(cluster, old.node_id)
    cluster.wait(5)

    assert cluster.view.tasks.require(old.id).status.State is state
    assert get_drain_status(cluster, old.node_id).State == "complete"


def test_canary_and_stable_tasks_move_on_their_sides(cluster: Cluster) -> None:
    labels = {"skep.rollout.strategy": "canary", "skep.rollout.steps": "25:pause,100"}
    create_single(cluster, Labels=labels)
    update(cluster, with_container(get_service(cluster).spec, Image="b"))
    cluster.wait(12)  # the gate waits 10 s for m1, which has no agent to confirm its share
    used = {task.node_id for task in list_running(cluster)}

    drain(cluster, *used)
    cluster.wait(4)

    assert sorted(task.spec.ContainerSpec.Image for task in list_running(cluster)) == ["a", "b"]
    assert used.isdisjoint(task.node_id for task in list_running(cluster))
    assert [(rollout.state, rollout.share) for rollout in cluster.view.rollouts] == [("paused", 25)]
    assert cluster.disruptions.peaks == {}


def test_second_request_changes_only_the_deadline(cluster: Cluster) -> None:
    old = create_single(cluster, EndpointSpec=None, Labels={BUDGET: "0"})
    drain(cluster, old.node_id)
    first = get_drain_status(cluster, old.node_id)

    drain(cluster, old.node_id)
    assert get_drain_status(cluster, old.node_id).Deadline == first.Deadline
    with pytest.raises(InvalidArgument):
        drain(cluster, old.node_id, deadline_s=-1)
    drain(cluster, old.node_id, deadline_s=0)
    cluster.wait(1)

    status = get_drain_status(cluster, old.node_id)
    assert (status.State, status.StartedAt) == ("forced", first.StartedAt)


@pytest.mark.parametrize(
    ("service_spec", "cause"),
    [
        (replace(spec(replicas(3)), EndpointSpec=HOST_PORT), "has the host port 80/tcp"),
        (replace(spec(GLOBAL), EndpointSpec=HOST_PORT), "has the host port 80/tcp"),
        (spec(replicas(3), Placement=Placement(MaxReplicas=1)), "--replicas-max-per-node 1"),
    ],
)
def test_blocked_update_says_so_until_it_stops_first(
    cluster: Cluster, service_spec: ServiceSpec, cause: str
) -> None:
    create(cluster, service_spec, UpdateConfig=START_FIRST)

    (warning,) = update(cluster, with_container(get_service(cluster).spec, Image="b"))
    cluster.wait(0.1)
    message = get_service(cluster).update_status.Message
    (error,) = filter(
        None,
        (to_api(task, cluster.view).Status.Err for task in cluster.view.tasks),
    )
    update(cluster, replace(get_service(cluster).spec, UpdateConfig=UpdateConfig(Parallelism=1)))
    cluster.wait(15)

    assert cause in warning
    assert message == f"update in progress; {warning.removeprefix('the update is ')}"
    assert error.endswith(warning)
    assert get_service(cluster).update_status.Message == "update completed"
    assert [task.spec.ContainerSpec.Image for task in list_running(cluster)] == ["b"] * 3


@pytest.mark.parametrize(("memory_mb", "is_blocked"), [(600, True), (400, False), (2000, False)])
def test_update_is_blocked_if_only_the_old_reservation_is_in_the_way(
    cluster: Cluster, memory_mb: int, is_blocked: bool
) -> None:
    def reserve(size_mb: int) -> ServiceSpec:
        resources = ResourceRequirements(Reservations=ResourceObject(MemoryBytes=size_mb << 20))
        return spec(replicas(1), update=START_FIRST, Resources=resources)

    description = NodeDescription(Resources=ResourceObject(MemoryBytes=1000 << 20))
    cluster.call(cluster.leader.change_node("w1", lambda n: replace(n, description=description)))
    create(cluster, reserve(500))

    warnings = update(cluster, reserve(memory_mb))

    assert ("holds its reserved resources" in str(warnings)) is is_blocked


def test_one_free_node_suffices_for_a_start_first_update(cluster: Cluster) -> None:
    config = replace(START_FIRST, Parallelism=2)
    create(cluster, spec(replicas(2), update=config), EndpointSpec=HOST_PORT)

    warnings = update(cluster, with_container(get_service(cluster).spec, Image="b"))
    cluster.wait(0.2)

    assert (warnings, get_service(cluster).update_status.Message) == (None, "update in progress")


def test_update_names_the_budget_that_holds_it(cluster: Cluster) -> None:
    config = UpdateConfig(Parallelism=1, FailureAction="continue")
    create(cluster, spec(replicas(2), update=config), Labels={BUDGET: "1"})

    update(cluster, with_container(get_service(cluster).spec, Image="b"))
    cluster.wait(0.3)
    fail_starting_tasks(cluster)
    cluster.wait(2)

    assert [task.spec.ContainerSpec.Image for task in list_running(cluster)] == ["a"]
    assert f"blocked: {BUDGET} allows no more" in get_service(cluster).update_status.Message
