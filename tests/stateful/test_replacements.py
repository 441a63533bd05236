"""No task stops before its replacement can start, on the manager's real loops in virtual time."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator

import pytest
from msgspec.structs import replace

from manager.monitoring.overview.core.credentials import check_credentials
from manager.monitoring.overview.core.deploys import check_update
from manager.services.update import update_service
from manager.stacks.deploy import deploy_stack
from manager.state.objects.task import Task
from manager.state.queries.node_status import mark_paused
from manager.swarm.update import set_level
from manager.tasks.render import to_api
from skep.api.access.principal import SYSTEM
from skep.api.compatibility import CompatibilityLevel
from skep.api.types.deploys.stacks import StackDeployRequest, StackSpec
from skep.api.types.resources import ResourceObject, ResourceRequirements
from skep.api.types.services import ServiceSpec, UpdateConfig
from skep.api.types.tasks import Placement, RestartPolicy, TaskState
from tests.stateful.cluster import NODES, Cluster
from tests.stateful.drains import (
    HOST_PORT,
    VOLUME,
    create,
    drain,
    get_drain_status,
    get_service,
    list_drain_reasons,
    list_running,
    set_availability,
    update,
)
from tests.stateful.specs import with_container
from tests.unit.manager.orchestrator.core.world import GLOBAL, replicas, spec

S = TaskState
ON_W1 = Placement(Constraints=["node.id==w1"])
RESERVED = ResourceRequirements(Reservations=ResourceObject(MemoryBytes=600 << 20))
FULL_NODES = {
    "host port": replace(spec(replicas(3)), EndpointSpec=HOST_PORT),
    "global host port": replace(spec(GLOBAL), EndpointSpec=HOST_PORT),
    "replicas per node": spec(replicas(3), Placement=Placement(MaxReplicas=1)),
    "reservation": spec(replicas(3), Resources=RESERVED),
}


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    cluster = Cluster()
    for node_id in NODES:
        resources = ResourceObject(MemoryBytes=1000 << 20)
        cluster.agents[node_id].resources = resources
        cluster.call(
            cluster.leader.change_node(
                node_id,
                lambda n, r=resources: replace(n, description=replace(n.description, Resources=r)),
            )
        )
    yield cluster
    violations = cluster.disruptions.violations
    cluster.close()
    assert violations == []


def update_image(cluster: Cluster, **changes: object) -> None:
    update(cluster, replace(with_container(get_service(cluster).spec, Image="b"), **changes))


def list_serving(cluster: Cluster) -> list[Task]:
    return [task for task in list_running(cluster) if task.desired_state is S.RUNNING]


def list_images(cluster: Cluster) -> list[str]:
    return [task.spec.ContainerSpec.Image for task in list_serving(cluster)]


def reject_tasks(cluster: Cluster, *, rejects: bool = True) -> None:
    for agent in cluster.agents.values():
        agent.rejects_tasks = rejects


@pytest.mark.parametrize("service_spec", FULL_NODES.values(), ids=FULL_NODES)
def test_replacement_takes_the_room_of_its_old_task(
    cluster: Cluster, service_spec: ServiceSpec
) -> None:
    create(cluster, service_spec)

    update_image(cluster)
    cluster.wait(15)

    assert list_images(cluster) == ["b"] * 3
    assert get_service(cluster).update_status.Message == "update completed"


@pytest.mark.parametrize("service_spec", FULL_NODES.values(), ids=FULL_NODES)
def test_old_task_runs_on_if_its_replacement_cannot_be_prepared(
    cluster: Cluster, service_spec: ServiceSpec
) -> None:
    create(cluster, service_spec)
    reject_tasks(cluster)

    update_image(cluster)
    cluster.wait(20)

    assert (list_images(cluster), get_service(cluster).update_status.State) == (["a"] * 3, "paused")


def test_task_that_becomes_healthy_amid_the_plan_of_its_update_serves_on(cluster: Cluster) -> None:
    for agent in cluster.agents.values():
        agent.start_times_s = {"a": 100}
    create(cluster, with_container(spec(replicas(1)), Mounts=VOLUME))
    service = get_service(cluster)

    async def update_and_report() -> None:
        changed, version = with_container(service.spec, Image="b"), service.meta.version_index
        request = asyncio.create_task(update_service(cluster.env, "web", version, changed))
        for agent in cluster.agents.values():
            agent.kill_all(S.STARTING, end_state=S.RUNNING)
        await request

    cluster.call(update_and_report())
    cluster.wait(15)

    assert (list_images(cluster), cluster.disruptions.violations) == (["b"], [])


def test_later_attempt_still_starts_only_after_the_old_task_has_ended(cluster: Cluster) -> None:
    create(cluster, with_container(spec(replicas(1)), Mounts=VOLUME))
    reject_tasks(cluster)
    update_image(cluster)
    cluster.wait(100)  # longer than a replacement waits for a task that does not stop

    reject_tasks(cluster, rejects=False)
    writer_counts = set()
    for _ in range(150):
        cluster.wait(0.1)
        states = [c.state for agent in cluster.agents.values() for c in agent.containers.values()]
        writer_counts.add(sum(state in (S.STARTING, S.RUNNING) for state in states))

    assert (list_images(cluster), max(writer_counts)) == (["b"], 1)


def test_replacement_that_may_not_restart_is_not_created_again(cluster: Cluster) -> None:
    config = UpdateConfig(Parallelism=1, FailureAction="continue")
    create(cluster, spec(replicas(1), update=config, restart=RestartPolicy(Condition="none")))
    reject_tasks(cluster)

    update_image(cluster)
    cluster.wait(20)

    assert (list_images(cluster), len(cluster.view.tasks)) == (["a"], 2)


def test_update_waits_for_a_node_that_takes_no_tasks(cluster: Cluster) -> None:
    create(cluster, spec(replicas(1), Placement=ON_W1))
    cluster.call(cluster.leader.change_node("w1", mark_paused))

    update_image(cluster)
    cluster.wait(15)

    service = get_service(cluster)
    (error,) = filter(None, (to_api(task, cluster.view).Status.Err for task in cluster.view.tasks))
    (finding,) = check_update(cluster.view, service, cluster.leader.store.now_ns())
    assert list_images(cluster) == ["a"]
    assert "not available for new tasks" in error
    assert service.update_status.Message == (
        f"update in progress; old tasks keep running: web.1: {error}"
    )
    assert (finding.Reason, finding.Message) == ("update-waiting", service.update_status.Message)


def test_new_constraint_that_no_node_meets_stops_nothing(cluster: Cluster) -> None:
    create(cluster, spec(replicas(1)))
    (old,) = list_running(cluster)

    update(cluster, spec(replicas(1), Placement=Placement(Constraints=["node.labels.a==b"])))
    cluster.wait(1)
    set_availability(cluster, old.node_id, "pause")
    set_availability(cluster, old.node_id, "active")  # the constraint enforcer checks the node
    cluster.wait(15)

    assert [task.id for task in list_serving(cluster)] == [old.id]


def test_update_waits_for_a_dependency(cluster: Cluster) -> None:
    create(cluster, spec(replicas(1)))

    update_image(cluster, Labels={"skep.depends_on": "db"})
    cluster.wait(15)
    images, message = list_images(cluster), get_service(cluster).update_status.Message
    create(cluster, spec(replicas(1)), Name="db")
    cluster.wait(2)

    assert (images, list_images(cluster)) == (["a"], ["b"])
    assert message.endswith("web.1: waits for db to be healthy")


@pytest.mark.parametrize("service_spec", FULL_NODES.values(), ids=FULL_NODES)
def test_task_that_crashes_while_its_replacement_waits_is_restarted_and_stops_first(
    cluster: Cluster, service_spec: ServiceSpec
) -> None:
    create(cluster, service_spec)
    update_image(cluster, Labels={"skep.depends_on": "db"})
    cluster.wait(1)

    async def crash() -> None:
        for agent in cluster.agents.values():
            agent.kill_all()

    cluster.call(crash())
    cluster.wait(10)
    restarted = list_serving(cluster)
    create(cluster, spec(replicas(1)), Name="db")
    cluster.wait(20)

    assert [task.spec.ContainerSpec.Image for task in restarted] == ["a"] * 3
    assert list_images(cluster) == ["b"] * 3
    ends_ns = {t.node_id: cluster.view.tasks.require(t.id).ended_ns for t in restarted}
    assert all(task.running_ns > ends_ns[task.node_id] for task in list_running(cluster))


def test_ending_lease_stops_no_task_that_cannot_be_replaced(cluster: Cluster) -> None:
    create(cluster, spec(replicas(1)))
    (old,) = list_running(cluster)
    reject_tasks(cluster)

    async def end_leases() -> None:
        cluster.agents[old.node_id].end_leases()

    cluster.call(end_leases())
    cluster.wait(20)
    serving = [task.id for task in list_serving(cluster)]
    reject_tasks(cluster, rejects=False)
    cluster.wait(20)

    assert serving == [old.id]
    assert [task.id != old.id for task in list_running(cluster)] == [True]


def test_status_names_what_the_successor_for_an_ending_lease_waits_for(cluster: Cluster) -> None:
    create(cluster, spec(replicas(1), Placement=ON_W1))
    set_availability(cluster, "w1", "pause")

    async def end_leases() -> None:
        cluster.agents["w1"].end_leases()

    cluster.call(end_leases())
    cluster.wait(5)

    (finding,) = check_credentials(cluster.view, get_service(cluster))
    assert "its replacement cannot start: no suitable node" in finding.Message
    assert list_images(cluster) == ["a"]


def create_beside_paused_nodes(cluster: Cluster) -> None:
    for node_id in set(NODES) - {"w1"}:
        set_availability(cluster, node_id, "pause")
    create(cluster, spec(replicas(1)))


def deploy_on_w1(cluster: Cluster) -> None:
    service = spec(replicas(1), Placement=ON_W1)
    request = StackDeployRequest(Spec=StackSpec(Name="shop", Services=[service]))
    cluster.call(deploy_stack(cluster.env, request, SYSTEM))
    cluster.wait(30)


@pytest.mark.parametrize(
    ("service_spec", "count"),
    [(spec(replicas(1), Placement=ON_W1), 0), (FULL_NODES["replicas per node"], 2)],
    ids=["constraint", "other replicas"],
)
def test_drain_outside_of_new_stacks_completes_as_in_the_third_release(
    cluster: Cluster, service_spec: ServiceSpec, count: int
) -> None:
    create(cluster, service_spec)

    drain(cluster, "w1")
    cluster.wait(10)

    assert (len(list_running(cluster)), get_drain_status(cluster, "w1").State) == (
        count,
        "complete",
    )


@pytest.mark.parametrize("set_up", [create_beside_paused_nodes, deploy_on_w1])
def test_drain_keeps_a_task_without_another_node_until_the_deadline(
    cluster: Cluster, set_up: Callable[[Cluster], None]
) -> None:
    set_up(cluster)

    drain(cluster, "w1", deadline_s=30)
    cluster.wait(20)
    images, (reason,) = list_images(cluster), list_drain_reasons(cluster, "w1")
    cluster.wait(15)

    assert (images, reason[:34]) == (["a"], "waits for a node: no suitable node")
    assert (list_running(cluster), get_drain_status(cluster, "w1").State) == ([], "forced")


def test_plain_drain_stops_a_task_without_another_node(cluster: Cluster) -> None:
    create(cluster, spec(replicas(1), Placement=ON_W1))

    set_availability(cluster, "w1", "drain")
    cluster.wait(5)

    assert (list_running(cluster), get_drain_status(cluster, "w1").State) == ([], "complete")


def test_drain_stops_a_task_that_a_constraint_keeps_with_its_volume(cluster: Cluster) -> None:
    create(cluster, with_container(spec(replicas(1), Placement=ON_W1), Mounts=VOLUME))

    drain(cluster, "w1")
    cluster.wait(5)

    assert (list_running(cluster), get_drain_status(cluster, "w1").State) == ([], "complete")


def test_drain_keeps_a_task_whose_replacement_cannot_be_prepared(cluster: Cluster) -> None:
    create(cluster, spec(replicas(1)))
    (old,) = list_running(cluster)
    reject_tasks(cluster)

    drain(cluster, old.node_id)
    cluster.wait(20)
    serving = [task.id for task in list_serving(cluster)]
    reject_tasks(cluster, rejects=False)
    cluster.wait(10)

    assert (serving, get_drain_status(cluster, old.node_id).State) == ([old.id], "complete")


def take_early_stops(cluster: Cluster) -> list[str]:
    """Return and forget the services whose tasks stopped before a replacement was ready."""
    violations = cluster.disruptions.violations
    early = [text for text in violations if text.endswith("before its replacement was ready")]
    violations[:] = [text for text in violations if text not in early]
    return sorted(text.partition(".")[0] for text in early)


@pytest.mark.parametrize(
    ("level", "count", "state"),
    [(CompatibilityLevel.V0_3, 0, "complete"), (CompatibilityLevel.V0_4, 1, "moving")],
)
def test_older_level_drains_the_last_task(
    cluster: Cluster, level: CompatibilityLevel, count: int, state: str
) -> None:
    cluster.call(set_level(cluster.env, level))
    create_beside_paused_nodes(cluster)

    drain(cluster, "w1")
    cluster.wait(10)

    assert (len(list_running(cluster)), get_drain_status(cluster, "w1").State) == (count, state)
    assert take_early_stops(cluster) == ([] if count else ["web"])


@pytest.mark.parametrize(
    ("level", "node_ids"),
    [(CompatibilityLevel.V0_3, ["w2", "w1"]), (CompatibilityLevel.V0_4, ["w1", "w2"])],
)
def test_older_level_lets_two_services_swap_their_full_nodes(
    cluster: Cluster, level: CompatibilityLevel, node_ids: list[str]
) -> None:
    def place(name: str, node_id: str) -> ServiceSpec:
        placement = Placement(Constraints=[f"node.id=={node_id}"])
        return replace(spec(replicas(1), Resources=RESERVED, Placement=placement), Name=name)

    cluster.call(set_level(cluster.env, level))
    create(cluster, place("a", "w1"))
    create(cluster, place("b", "w2"))

    for name, node_id in ("a", "w2"), ("b", "w1"):
        version = get_service(cluster, name).meta.version_index
        cluster.call(update_service(cluster.env, name, version, place(name, node_id)))
    cluster.wait(30)

    assert [task.node_id for name in "ab" for task in list_running(cluster, name)] == node_ids
    assert take_early_stops(cluster) == (["a", "b"] if level is CompatibilityLevel.V0_3 else [])


def test_older_level_stops_a_service_by_a_constraint_that_no_node_meets(cluster: Cluster) -> None:
    cluster.call(set_level(cluster.env, CompatibilityLevel.V0_3))
    create(cluster, spec(replicas(1)))

    update(cluster, spec(replicas(1), Placement=Placement(Constraints=["node.labels.a==b"])))
    cluster.wait(15)

    assert (list_running(cluster), take_early_stops(cluster)) == ([], ["web"])


def test_older_level_stops_no_task_for_a_passing_fault(cluster: Cluster) -> None:
    cluster.call(set_level(cluster.env, CompatibilityLevel.V0_3))
    create(cluster, spec(replicas(1), Placement=ON_W1))
    cluster.call(cluster.leader.change_node("w1", mark_paused))

    update_image(cluster)
    cluster.wait(15)

    assert list_images(cluster) == ["a"]
