"""A node's assignments: its tasks, and only their dependencies."""

from __future__ import annotations

from collections.abc import Iterable

from msgspec.structs import replace

from manager.dispatcher.core.assign import NodeAssignments, must_notify_node
from manager.state.core.command import Action
from manager.state.core.draft import StoreDraft
from manager.state.core.query import View
from manager.state.core.state import empty_state
from manager.state.core.transaction import Transaction
from manager.state.objects.config import Config
from manager.state.objects.meta import StoredObject
from manager.state.objects.secret import Secret
from manager.state.objects.service import Service
from manager.state.objects.task import Task, TaskNetwork
from skep.api.types.cluster.assignments import AssignedConfig, AssignedSecret, AssignedTask
from skep.api.types.cluster_networks import ClusterNetwork
from skep.api.types.configs import ConfigReference, ConfigSpec
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.secrets import SecretReference, SecretSpec
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskSpec, TaskState, TaskStatus

S = TaskState
SPEC = TaskSpec(
    ContainerSpec=ContainerSpec(
        Image="a",
        Secrets=[SecretReference(SecretID="s1", SecretName="key")],
        Configs=[ConfigReference(ConfigID="c1", ConfigName="conf")],
    )
)
OTHERS = (
    Secret(id="s1", spec=SecretSpec(Name="key", Data=b"hush")),
    Secret(id="s2", spec=SecretSpec(Name="unused", Data=b"hush")),
    Config(id="c1", spec=ConfigSpec(Name="conf", Data=b"x")),
)


def task(
    number: int,
    state: TaskState = S.ASSIGNED,
    node_id: str = "n1",
    desired: TaskState = S.RUNNING,
    spec: TaskSpec = SPEC,
) -> Task:
    return Task(
        id=f"t{number}",
        service_id="web",
        node_id=node_id,
        spec=spec,
        desired_state=desired,
        status=TaskStatus(State=state),
    )


def test_job_slots_are_shown_from_0() -> None:
    """The CLI's progress display expects this, and never finishes with slots from 1."""
    job = replace(task(1), slot=3, job_iteration=0)

    slots = [slotted.api_slot for slotted in (job, replace(job, job_iteration=None), task(2))]

    assert slots == [2, 3, 0]


def view(*objects: StoredObject) -> View:
    draft = StoreDraft(empty_state())
    tx = Transaction(draft, 1)
    for item in (*OTHERS, *objects):
        rows = {Task: tx.tasks, Secret: tx.secrets, Config: tx.configs, Service: tx.services}
        rows[type(item)].create(item)  # type: ignore[attr-defined]  # rows of the object's own kind
    return View(draft.freeze(version=1, sequence=1))


def ids(items: Iterable[object]) -> list[str]:
    return [item.ID for item in items]  # type: ignore[attr-defined]  # all items have one


def test_task_of_a_removed_service_is_not_started() -> None:
    """The scheduler may assign it before the orchestrator stops it, when its secret is gone."""
    removed = Service(id="web", spec=ServiceSpec(Name="web"), is_removed=True)
    assignments = NodeAssignments("n1")

    assert not assignments.compute_complete(view(removed, task(1)))
    change = assignments.compute_changes(["t1"], view(removed, task(1, desired=S.REMOVE)))
    assert "t1" in ids(change.items)


def test_complete_set_has_dependencies_before_tasks() -> None:
    change = NodeAssignments("n1").compute_complete(
        view(task(1), task(2, S.RUNNING), task(3, node_id="n2"), task(4, S.PENDING))
    )

    assert ids(change.items) == ["s1", "c1", "t1", "t2"]
    assert change.removed == []


def test_assigned_secret_has_its_data_but_repr_hides_it() -> None:
    change = NodeAssignments("n1").compute_complete(view(task(1)))

    secret = change.items[0]
    assert isinstance(secret, AssignedSecret)
    assert secret.Data == b"hush"
    assert "hush" not in repr(change)


def test_image_is_pulled_with_the_credentials_of_the_tasks_own_spec() -> None:
    service = Service(
        id="web",
        spec=ServiceSpec(Name="web"),
        spec_version=7,
        registry_auth="new",
        previous_spec_version=3,
        previous_registry_auth="old",
    )
    tasks = [
        replace(task(number), service_id="web", spec_version=version)
        for number, version in ((1, 7), (2, 3))
    ]

    change = NodeAssignments("n1").compute_complete(view(service, *tasks))

    assigned = {item.ID: item for item in change.items if isinstance(item, AssignedTask)}
    assert (assigned["t1"].RegistryAuth, assigned["t2"].RegistryAuth) == ("new", "old")


def test_older_task_gets_no_credentials_of_another_registry() -> None:
    own, other = (TaskSpec(ContainerSpec=ContainerSpec(Image=f"{r}.test/web")) for r in "ab")
    spec = ServiceSpec(Name="web", TaskTemplate=own)
    service = Service(id="web", spec=spec, spec_version=7, registry_auth="login")
    tasks = [
        replace(task(number), service_id="web", spec_version=2, spec=template)
        for number, template in ((1, own), (2, other))
    ]

    change = NodeAssignments("n1").compute_complete(view(service, *tasks))

    assigned = {item.ID: item for item in change.items if isinstance(item, AssignedTask)}
    assert (assigned["t1"].RegistryAuth, assigned["t2"].RegistryAuth) == ("login", "")


def test_ended_task_stays_assigned_and_its_secrets_are_removed() -> None:
    assignments = NodeAssignments("n1")
    assignments.compute_complete(view(task(1, S.RUNNING)))

    change = assignments.compute_changes(["t1"], view(task(1, S.SHUTDOWN, desired=S.SHUTDOWN)))

    assert ids(change.items) == ["t1"]
    assert set(change.removed) == {(AssignedSecret, "s1"), (AssignedConfig, "c1")}


def test_secrets_stay_for_the_other_task_that_needs_them() -> None:
    assignments = NodeAssignments("n1")
    assignments.compute_complete(view(task(1), task(2)))

    change = assignments.compute_changes(["t1"], view(task(2)))

    assert change.removed == [(AssignedTask, "t1")]
    assert change.items == []


def test_replacement_in_one_change_keeps_the_secret() -> None:
    assignments = NodeAssignments("n1")
    assignments.compute_complete(view(task(1)))

    change = assignments.compute_changes(["t1", "t2"], view(task(2)))

    assert ids(change.items) == ["t2"]
    assert change.removed == [(AssignedTask, "t1")]


def test_status_reports_are_not_sent_back_to_the_node() -> None:
    assignments = NodeAssignments("n1")
    assignments.compute_complete(view(task(1)))

    assert not assignments.compute_changes(["t1"], view(task(1, S.RUNNING)))


def test_node_local_network_is_sent_with_its_task() -> None:
    on_host = replace(
        task(1, spec=TaskSpec(ContainerSpec=ContainerSpec(Image="a"))),
        networks=[TaskNetwork(network_id="host")],
    )

    change = NodeAssignments("n1").compute_complete(view(on_host))

    network, _ = change.items
    assert isinstance(network, ClusterNetwork)
    assert network.Spec.Labels["com.docker.swarm.predefined"] == "true"


def test_concerns_node_selects_changes_that_must_be_sent() -> None:
    update = Action.UPDATE
    assert must_notify_node(task(1, S.PENDING, ""), task(1), update)
    assert must_notify_node(task(1), task(1, desired=S.SHUTDOWN), update)
    assert must_notify_node(task(1), task(1), Action.REMOVE)
    assert must_notify_node(task(1, S.RUNNING), task(1, S.FAILED), update), (
        "its secrets are removed"
    )
    assert not must_notify_node(task(1), task(1, S.RUNNING), update)
    assert not must_notify_node(task(1, S.NEW, ""), task(1, S.PENDING, ""), update)
