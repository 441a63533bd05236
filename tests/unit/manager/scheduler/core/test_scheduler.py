"""Task placement, the reasons for pending tasks, and the release of resources."""

from __future__ import annotations

from typing import Any

import pytest
from msgspec.structs import replace

from manager.scheduler.core.node_info import FAILURE_WINDOW_NS, MAX_FAILURES
from manager.scheduler.core.place import CONFIRMED_MESSAGE, Assignment, Unschedulable
from manager.scheduler.core.recheck import DecisionValidator
from manager.scheduler.core.scheduler import Scheduler, holds_same_resources
from manager.state.objects.node import Node, NodeWireGuard
from manager.state.objects.task import Task, TaskNetwork
from skep.api.types.cluster_networks import PortConfig
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.containers import Mount, VolumeDriverConfig, VolumeOptions
from skep.api.types.nodes import Platform, PluginDescription
from skep.api.types.objects import Driver
from skep.api.types.tasks import Placement, TaskSpec, TaskState, TaskStatus
from skep.api.wire_version import build_version_plugins
from tests.unit.manager.scheduler.core.samples import (
    GIB,
    assigned_nodes,
    counts,
    decide,
    discrete,
    named,
    new_scheduler,
    node,
    reasons,
    reserve,
    spread_over,
    tasks,
    with_state,
)

HOST_PORT = [PortConfig(Protocol="tcp", TargetPort=80, PublishedPort=80, PublishMode="host")]


def test_tasks_of_a_service_are_spread_evenly() -> None:
    decisions = decide(new_scheduler([node("a"), node("b"), node("c")], tasks("web", 7)))

    assert sorted(counts(decisions).values()) == [2, 2, 3]


def test_task_goes_only_to_a_node_that_allows_all_its_privileges() -> None:
    labels = {"skep.host.gpus": "all", "skep.host.privileged": "true"}
    waiting = [replace(task, service_labels=labels) for task in tasks("web", 2)]
    both = [PluginDescription("Privilege", name) for name in ("devices", "privileged")]
    partly = node("a", plugins=[*build_version_plugins(), both[0]])
    fully = node("b", plugins=[*build_version_plugins(), *both])

    assert counts(decide(new_scheduler([partly, fully], waiting))) == {"b": 2}
    assert reasons(decide(new_scheduler([partly, node("old")], waiting)))["web.1"] == (
        "no suitable node (this task is too new for the Skep version of 1 node; "
        "service privileges (privileged, devices) not allowed on 1 node)"
    )


def test_less_loaded_node_wins_a_tie() -> None:
    scheduler = new_scheduler([node("a"), node("b")], tasks("one", 1, node_id="a"))
    decide(scheduler)

    scheduler.set_task(tasks("two", 1)[0], 0)

    assert assigned_nodes(decide(scheduler)) == {"two.1": "b"}


def test_spreading_takes_precedence_over_load() -> None:
    scheduler = new_scheduler([node("a"), node("b")], [*tasks("busy", 9, node_id="b")])
    decide(scheduler)

    for task in tasks("web", 2):
        scheduler.set_task(task, 0)

    assert counts(decide(scheduler)) == {"a": 1, "b": 1}


def test_preferences_apply_in_order() -> None:
    """Source: docker service create, `--placement-pref`: equal shares per value, then deeper."""
    nodes = [
        node("a", labels={"zone": "east", "rack": "1"}),
        node("b", labels={"zone": "east", "rack": "2"}),
        node("c", labels={"zone": "east", "rack": "2"}),
        node("d", labels={"zone": "west", "rack": "1"}),
    ]

    decisions = decide(
        new_scheduler(nodes, tasks("web", 8, spec=TaskSpec(Placement=spread_over("zone", "rack"))))
    )

    assert counts(decisions) == {"a": 2, "b": 1, "c": 1, "d": 4}


def test_nodes_without_the_label_form_one_branch() -> None:
    nodes = [node("a", labels={"zone": "east"}), node("b"), node("c")]

    decisions = decide(
        new_scheduler(nodes, tasks("web", 4, spec=TaskSpec(Placement=spread_over("zone"))))
    )

    assert counts(decisions) == {"a": 2, "b": 1, "c": 1}


def test_a_full_branch_leaves_its_share_to_others() -> None:
    nodes = [
        node("a", cpus=1, labels={"zone": "east"}),
        node("b", cpus=8, labels={"zone": "west"}),
    ]
    spec = TaskSpec(Placement=spread_over("zone"), Resources=reserve(cpus=1))

    decisions = decide(new_scheduler(nodes, tasks("web", 6, spec=spec)))

    assert counts(decisions) == {"a": 1, "b": 5}


def test_tasks_on_drained_nodes_count_for_their_branch() -> None:
    nodes = [node("a", labels={"zone": "east"}), node("b", labels={"zone": "west"})]
    web = tasks("web", 4, spec=TaskSpec(Placement=spread_over("zone")))
    scheduler = new_scheduler([*nodes, node("c", labels={"zone": "east"})], [])
    for task in web[:2]:
        scheduler.set_task(with_state(task, TaskState.RUNNING, node_id="a"), 0)
    scheduler.set_node(node("a", labels={"zone": "east"}, availability="drain"))

    for task in web[2:]:
        scheduler.set_task(task, 0)

    assert counts(decide(scheduler)) == {"b": 2}


def with_spec(**parts: Any) -> TaskSpec:
    return TaskSpec(**parts)


@pytest.mark.parametrize(
    ("nodes", "spec", "reason"),
    [
        ([], TaskSpec(), "no suitable node"),
        (
            [node("a", state="down")],
            TaskSpec(),
            "no suitable node (1 node not available for new tasks)",
        ),
        (
            [node("a", availability="drain"), node("b", availability="pause")],
            TaskSpec(),
            "no suitable node (2 nodes not available for new tasks)",
        ),
        (
            [node("a", cpus=1)],
            with_spec(Resources=reserve(cpus=2)),
            "no suitable node (insufficient resources on 1 node)",
        ),
        (
            [node("a"), node("b")],
            with_spec(Placement=Placement(Constraints=["node.role==manager"])),
            "no suitable node (scheduling constraints not satisfied on 2 nodes)",
        ),
        (
            [node("a", cpus=1), node("b", labels={"x": "y"}), node("c", labels={"x": "y"})],
            with_spec(
                Placement=Placement(Constraints=["node.labels.x!=y"]),
                Resources=reserve(cpus=2),
            ),
            "no suitable node (scheduling constraints not satisfied on 2 nodes; "
            "insufficient resources on 1 node)",
        ),
        (
            [node("a"), node("b", architecture="aarch64")],
            with_spec(Placement=Placement(Platforms=[Platform("s390x", "linux")])),
            "no suitable node (unsupported platform on 2 nodes)",
        ),
        (
            [node("a", plugins=[PluginDescription("Log", "json-file")])],
            with_spec(LogDriver=Driver("fluentd")),
            "no suitable node (missing plugin on 1 node)",
        ),
        (
            [node("a")],
            with_spec(
                ContainerSpec=ContainerSpec(
                    Mounts=[
                        Mount(
                            Type="volume",
                            Target="/d",
                            VolumeOptions=VolumeOptions(DriverConfig=VolumeDriverConfig("nfs")),
                        )
                    ]
                )
            ),
            "no suitable node (missing plugin on 1 node)",
        ),
        (
            [node("a")],
            with_spec(
                ContainerSpec=ContainerSpec(Mounts=[Mount(Type="cluster", Source="v", Target="/d")])
            ),
            "no suitable node (cannot fulfill requested CSI volume mounts on 1 node)",
        ),
        (
            [node("a", generic=[discrete("gpu", 1)])],
            with_spec(Resources=reserve(generic=[discrete("gpu", 2)])),
            "no suitable node (insufficient resources on 1 node)",
        ),
    ],
)
def test_unschedulable_task_gets_a_reason(nodes: list[Node], spec: TaskSpec, reason: str) -> None:
    assert reasons(decide(new_scheduler(nodes, tasks("web", 1, spec=spec)))) == {"web.1": reason}


@pytest.mark.parametrize(
    ("image_platform", "architecture"),
    [
        (Platform("amd64", "linux"), "x86_64"),
        (Platform("arm64", "linux"), "aarch64"),
        (Platform("", "linux"), "riscv64"),
        (Platform("amd64", ""), "x86_64"),
    ],
)
def test_architecture_aliases_and_empty_platform_fields_match(
    image_platform: Platform, architecture: str
) -> None:
    spec = TaskSpec(Placement=Placement(Platforms=[image_platform]))

    decisions = decide(
        new_scheduler([node("a", architecture=architecture)], tasks("web", 1, spec=spec))
    )

    assert assigned_nodes(decisions) == {"web.1": "a"}


def test_plugins_are_found_with_and_without_the_tag() -> None:
    nodes = [node("a", plugins=[PluginDescription("Volume", "nfs:latest")])]
    mount = Mount(
        Type="volume",
        Target="/d",
        VolumeOptions=VolumeOptions(DriverConfig=VolumeDriverConfig("nfs")),
    )
    spec = TaskSpec(ContainerSpec=ContainerSpec(Mounts=[mount]))

    assert assigned_nodes(decide(new_scheduler(nodes, tasks("web", 1, spec=spec)))) == {
        "web.1": "a"
    }


def test_a_node_takes_as_many_tasks_as_it_has_resources_for() -> None:
    spec = TaskSpec(Resources=reserve(cpus=1.5, memory=GIB))

    decisions = decide(
        new_scheduler([node("a", cpus=4), node("b", cpus=2)], tasks("web", 5, spec=spec))
    )

    assert counts(decisions) == {"a": 2, "b": 1}
    assert set(reasons(decisions).values()) == {
        "no suitable node (insufficient resources on 2 nodes)"
    }


def test_host_port_is_used_once_per_node() -> None:
    decisions = decide(new_scheduler([node("a"), node("b")], tasks("web", 3, ports=HOST_PORT)))

    assert counts(decisions) == {"a": 1, "b": 1}
    assert list(reasons(decisions).values()) == [
        "no suitable node (host-mode port already in use on 2 nodes)"
    ]


def test_a_port_of_another_protocol_is_another_port() -> None:
    udp = [PortConfig(Protocol="udp", TargetPort=80, PublishedPort=80, PublishMode="host")]
    waiting = [*tasks("web", 1, ports=HOST_PORT), *tasks("dns", 1, ports=udp)]

    assert counts(decide(new_scheduler([node("a")], waiting))) == {"a": 2}


def test_max_replicas_limits_tasks_per_node() -> None:
    spec = TaskSpec(Placement=Placement(MaxReplicas=2))

    decisions = decide(new_scheduler([node("a"), node("b")], tasks("web", 5, spec=spec)))

    assert counts(decisions) == {"a": 2, "b": 2}
    assert list(reasons(decisions).values()) == [
        "no suitable node (max replicas per node limit exceed)"
    ]


def test_task_being_replaced_does_not_count_for_spreading() -> None:
    """Otherwise a start-first update turns one task on each of three nodes into 2, 1 and 0."""
    old = [
        with_state(task, TaskState.RUNNING, node_id=node_id)
        for task, node_id in zip(tasks("web", 3), "abc", strict=True)
    ]
    scheduler = Scheduler(lambda task: [other for other in old if other.slot == task.slot])
    for name in "abc":
        scheduler.set_node(node(name))
    for task in (
        *old,
        with_state(old[0], TaskState.RUNNING, id="other", service_id="o", node_id="c"),
    ):
        scheduler.set_task(task, 0)

    scheduler.set_task(replace(tasks("web", 1, first=3)[0], id="new", spec_version=2), 0)

    assert assigned_nodes(decide(scheduler)) == {"new": "c"}


def test_named_generic_resources_are_assigned_and_released() -> None:
    spec = TaskSpec(Resources=reserve(generic=[discrete("gpu", 2)]))
    scheduler = new_scheduler([node("a", generic=[named("gpu", name) for name in "xyz"])], [])
    first, second = tasks("train", 2, spec=spec)
    scheduler.set_task(first, 0)

    (assignment,) = decide(scheduler)

    assert isinstance(assignment, Assignment)
    assert [named("gpu", "x"), named("gpu", "y")] == assignment.generic_resources
    scheduler.set_task(second, 0)
    assert list(reasons(decide(scheduler))) == [second.id]
    running = with_state(
        first, TaskState.RUNNING, node_id="a", generic_resources=assignment.generic_resources
    )
    scheduler.set_task(running, 0)
    assert decide(scheduler) == []
    scheduler.set_task(with_state(running, TaskState.COMPLETE), 0)
    (again,) = decide(scheduler)
    assert isinstance(again, Assignment)
    assert {"x", "y", "z"} >= {
        resource.NamedResourceSpec.Value
        for resource in again.generic_resources
        if resource.NamedResourceSpec
    }


def test_generic_resource_requested_by_name_is_assigned_once() -> None:
    spec = TaskSpec(Resources=reserve(generic=[named("gpu", "y"), discrete("gpu", 1)]))
    nodes = [
        node("a", generic=[named("gpu", "x"), named("gpu", "z")]),
        node("b", generic=[named("gpu", "x"), named("gpu", "y")]),
    ]

    assignment, other = decide(new_scheduler(nodes, tasks("train", 2, spec=spec)))

    assert isinstance(assignment, Assignment)
    assert ("b", [named("gpu", "y"), named("gpu", "x")]) == (
        assignment.node_id,
        assignment.generic_resources,
    )
    assert isinstance(other, Unschedulable)


def test_discrete_generic_resources_are_assigned_as_a_count() -> None:
    spec = TaskSpec(Resources=reserve(generic=[discrete("ssd", 2)]))

    (assignment,) = decide(
        new_scheduler([node("a", generic=[discrete("ssd", 3)])], tasks("db", 1, spec=spec))
    )

    assert isinstance(assignment, Assignment)
    assert [discrete("ssd", 2)] == assignment.generic_resources


def test_a_task_of_a_global_service_stays_on_its_node() -> None:
    waiting = [
        *tasks("agent", 1, node_id="a"),
        *tasks("agent", 1, node_id="b", first=2),
        *tasks("agent", 1, node_id="gone", first=3),
    ]

    decisions = decide(new_scheduler([node("a"), node("b", availability="pause")], waiting))

    assert assigned_nodes(decisions) == {"agent.1": "a"}
    assert CONFIRMED_MESSAGE in {
        decision.message for decision in decisions if isinstance(decision, Assignment)
    }
    assert reasons(decisions) == {
        "agent.2": "no suitable node (1 node not available for new tasks)",
        "agent.3": "no suitable node",
    }


def test_a_node_where_the_service_keeps_failing_is_the_last_choice() -> None:
    """Five failures within five minutes count; older ones expire."""
    scheduler = new_scheduler([node("a"), node("b")], [])
    for task in tasks("web", MAX_FAILURES):
        scheduler.set_task(with_state(task, TaskState.RUNNING, node_id="a"), 0)
        scheduler.set_task(with_state(task, TaskState.FAILED, node_id="a"), 0)

    for task in tasks("web", 3, first=10):
        scheduler.set_task(task, 0)
    avoided = counts(decide(scheduler, now_ns=FAILURE_WINDOW_NS - 1))

    assert avoided == {"b": 3}
    for task in tasks("web", 3, first=20):
        scheduler.set_task(task, 0)
    assert counts(decide(scheduler, now_ns=FAILURE_WINDOW_NS)) == {"a": 3}


def test_a_failing_node_is_chosen_where_there_is_no_other() -> None:
    scheduler = new_scheduler([node("a")], [])
    for task in tasks("web", MAX_FAILURES):
        scheduler.set_task(with_state(task, TaskState.RUNNING, node_id="a"), 0)
        scheduler.set_task(with_state(task, TaskState.REJECTED, node_id="a"), 0)

    scheduler.set_task(tasks("web", 1, first=9)[0], 0)

    assert assigned_nodes(decide(scheduler)) == {"web.9": "a"}


@pytest.mark.parametrize("resources", [reserve(cpus=4), reserve(memory=16 * GIB)])
def test_resources_are_held_until_a_task_has_ended(resources) -> None:
    """A stopping task no longer counts for spreading, but its resources are still in use."""
    spec = TaskSpec(Resources=resources)
    scheduler = new_scheduler([node("a", cpus=4)], [])
    old, new = tasks("web", 2, spec=spec)
    running = with_state(old, TaskState.RUNNING, node_id="a")
    scheduler.set_task(running, 0)
    scheduler.set_task(new, 0)

    scheduler.set_task(with_state(running, TaskState.RUNNING, desired_state=TaskState.SHUTDOWN), 0)
    before = decide(scheduler)
    scheduler.set_task(with_state(running, TaskState.SHUTDOWN, desired_state=TaskState.SHUTDOWN), 0)

    assert list(reasons(before)) == ["web.2"]
    assert assigned_nodes(decide(scheduler)) == {"web.2": "a"}


def test_pending_reason_is_reported_once_until_something_changes() -> None:
    scheduler = new_scheduler([node("a", state="down")], tasks("web", 2))

    first, second = decide(scheduler), decide(scheduler)

    assert (len(first), len(second), scheduler.has_work) == (2, 0, False)
    scheduler.set_node(node("a"))
    assert counts(decide(scheduler)) == {"a": 2}


def test_pending_reason_already_in_the_task_status_is_not_reported() -> None:
    down = node("a", state="down")
    reason = "no suitable node (1 node not available for new tasks)"
    (task,) = tasks("web", 1)
    explained = with_state(
        task, TaskState.PENDING, status=TaskStatus(State=TaskState.PENDING, Err=reason)
    )

    assert decide(new_scheduler([down], [explained])) == []


def test_removing_a_placed_task_frees_its_resources() -> None:
    spec = TaskSpec(Resources=reserve(cpus=8))
    scheduler = new_scheduler([node("a", cpus=8)], tasks("web", 2, spec=spec))
    decisions = decide(scheduler)

    (placed,) = assigned_nodes(decisions)
    (other,) = reasons(decisions)
    scheduler.remove_task(Task(id=placed))

    assert assigned_nodes(decide(scheduler)) == {other: "a"}


def test_forget_makes_the_task_pending_again() -> None:
    (task,) = tasks("web", 1)
    scheduler = new_scheduler([node("a")], [task])
    decide(scheduler)

    scheduler.undo_decision(task)

    assert assigned_nodes(decide(scheduler)) == {"web.1": "a"}


def test_scarce_resources_are_shared_between_services() -> None:
    spec = TaskSpec(Resources=reserve(cpus=1))
    nodes = [node("a", cpus=1024)]

    decisions = decide(
        new_scheduler(nodes, [*tasks("one", 2000, spec=spec), *tasks("two", 2000, spec=spec)])
    )

    placed = [task_id.partition(".")[0] for task_id in assigned_nodes(decisions)]
    assert (placed.count("one"), placed.count("two")) == (512, 512)


def test_unallocated_and_stopping_tasks_are_not_scheduled() -> None:
    (task,) = tasks("web", 1)
    waiting = [
        with_state(task, TaskState.NEW),
        with_state(task, TaskState.PENDING, desired_state=TaskState.SHUTDOWN, id="other"),
    ]

    assert decide(new_scheduler([node("a")], waiting)) == []


def test_removing_a_node_removes_its_tasks() -> None:
    scheduler = new_scheduler([node("a"), node("b")], [])
    scheduler.set_task(with_state(tasks("web", 1)[0], TaskState.RUNNING, node_id="a"), 0)

    scheduler.remove_node("a")
    scheduler.set_node(node("a"))
    for task in tasks("web", 2, first=2):
        scheduler.set_task(task, 0)

    assert counts(decide(scheduler)) == {"a": 1, "b": 1}


def test_decision_is_rechecked_at_commit() -> None:
    (task,) = tasks("web", 1)

    results = [
        DecisionValidator().is_still_valid(task, node("a")),
        DecisionValidator().is_still_valid(task, node("a", availability="drain")),
        DecisionValidator().is_still_valid(with_state(task, TaskState.ASSIGNED), node("a")),
        DecisionValidator().is_still_valid(
            with_state(task, TaskState.PENDING, desired_state=TaskState.REMOVE), node("a")
        ),
        DecisionValidator().is_still_valid(None, node("a")),
        DecisionValidator().is_still_valid(task, None),
    ]

    assert results == [True, False, False, False, False, False]


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        (TaskState.ASSIGNED, TaskState.RUNNING, True),
        (TaskState.STARTING, TaskState.RUNNING, True),
        (TaskState.PENDING, TaskState.ASSIGNED, False),
        (TaskState.RUNNING, TaskState.FAILED, False),
    ],
)
def test_startup_state_changes_keep_the_same_resources(
    before: TaskState, after: TaskState, expected: bool
) -> None:
    old = with_state(tasks("web", 1, node_id="a")[0], before)

    assert expected is holds_same_resources(old, with_state(old, after))
    assert not holds_same_resources(None, old)
    assert not holds_same_resources(old, with_state(old, after, desired_state=TaskState.SHUTDOWN))


def test_retry_of_unschedulable_tasks_can_wait_while_new_tasks_are_placed() -> None:
    scheduler = new_scheduler([], tasks("web", 1))
    decide(scheduler)
    scheduler.set_node(node("n1"))
    (new_task,) = tasks("db", 1)
    scheduler.set_task(new_task, 0)

    batches = list(scheduler.schedule(0, may_retry=False))

    assert [[decision.task_id for decision in batch] for batch in batches] == [[new_task.id]]
    assert (scheduler.has_work, scheduler.has_new_work) == (True, False)
    assert list(assigned_nodes(decide(scheduler)).values()) == ["n1"]


def test_task_with_an_overlay_network_waits_for_the_wireguard_interface() -> None:
    scheduler, member = Scheduler(), NodeWireGuard(address="251.0.0.1")
    scheduler.set_node(replace(node("a"), wireguard=member))
    networks = [TaskNetwork(network_id="net", addresses=["10.9.0.2/24"])]
    scheduler.set_task(replace(tasks("web", 1)[0], networks=networks), 0)
    scheduler.set_task(tasks("job", 1)[0], 0)
    waiting, placed = decide(scheduler)
    assert "WireGuard does not work yet on 1 node" in waiting.reason
    assert placed.node_id == "a"

    scheduler.set_node(replace(node("a"), wireguard=replace(member, is_ready=True)))

    assert [decision.node_id for decision in decide(scheduler)] == ["a"]
