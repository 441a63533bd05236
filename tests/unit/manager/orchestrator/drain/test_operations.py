"""The plan of a drain, compared with the drain itself under the leader's real loops."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.access.core.view import ScopedView
from manager.orchestrator.drain.operations import build_plan, drain_node, inspect_drain
from manager.stacks.deploy import deploy_stack
from skep.api.access.principal import SYSTEM
from skep.api.types.cluster_networks import EndpointSpec, PortConfig
from skep.api.types.deploys.stacks import StackDeployRequest, StackSpec
from skep.api.types.nodes import DrainRequest
from tests.stateful.cluster import Cluster
from tests.unit.manager.inventory.world import create, get_nodes, with_placement, with_volume
from tests.unit.manager.orchestrator.core.world import GLOBAL, job, replicas, spec

WEB = replace(spec(replicas(1)), EndpointSpec=EndpointSpec(Ports=[PortConfig(TargetPort=80)]))
ON_W1 = {"Constraints": ["node.id==w1"]}


@pytest.fixture
def cluster():
    cluster = Cluster()
    yield cluster
    cluster.close()


def plan(cluster, *node_ids, view=None, **request):
    now_ns = cluster.leader.store.now_ns()
    return build_plan(view or cluster.view, node_ids, DrainRequest(**request), now_ns)


def drain(cluster, *node_ids):
    for node_id in node_ids:
        cluster.call(drain_node(cluster.env, node_id, DrainRequest()))
    cluster.wait(320)
    return inspect_drain(cluster.env, node_ids[0])


def list_moves(result):
    return [(move.Step, move.Name, move.Action, move.To) for move in result.Moves]


def test_plan_changes_nothing_and_names_the_data_that_the_drain_leaves(cluster) -> None:
    create(cluster, with_volume())
    version = cluster.view.version

    result = plan(cluster, "w1")

    assert cluster.view.version == version
    assert [(hazard.Kind, hazard.Message, hazard.Remedy) for hazard in result.Hazards] == [
        (
            "data",
            "db.1 will start on host-w2 with an empty volume data: its data stays on host-w1",
            "keep the service with its data: `skep volume adopt db host-w1`",
        )
    ]
    assert list_moves(result) == [(1, "db.1", "stop-first", "host-w2")]
    assert (drain(cluster, "w1").State, get_nodes(cluster)) == ("complete", {1: "w2"})


def test_replicas_start_first_and_global_tasks_stop_last(cluster) -> None:
    create(cluster, WEB)
    create(cluster, replace(spec(GLOBAL), Name="logs"))

    result = plan(cluster, "w1")

    assert result.Hazards == []
    assert list_moves(result) == [(1, "web.1", "start-first", "host-w2"), (2, "logs", "stop", "")]


def test_budget_spreads_the_moves_over_steps(cluster) -> None:
    create(cluster, replace(spec(replicas(9)), Labels={"skep.max-unavailable": "1"}))

    assert [move.Step for move in plan(cluster, "w1").Moves] == [1, 2, 3]


def test_nodes_that_are_drained_together_take_no_task_from_each_other(cluster) -> None:
    create(cluster, replace(WEB, Mode=replicas(3)))

    targets = {move.To for move in plan(cluster, "w1", "w2").Moves}
    drain(cluster, "w1", "w2")

    assert (targets, set(get_nodes(cluster, "web").values())) == ({"host-w3"}, {"w3"})


@pytest.mark.parametrize("budget", [{}, {"skep.max-unavailable": "0"}])
def test_task_without_a_node_is_forced_in_the_plan_if_it_is_in_the_drain(cluster, budget) -> None:
    create(cluster, with_placement(replace(WEB, Labels=budget), **ON_W1))

    result = plan(cluster, "w1")
    status = drain(cluster, "w1")

    assert [(move.Action, move.IsForced) for move in result.Moves] == [
        ("no-node", status.State == "forced")
    ]
    assert result.Hazards[0].Message.endswith(status.PendingTasks[0].Reason)


def test_hazards_of_data_come_before_waits_and_missing_nodes(cluster) -> None:
    create(cluster, replace(with_volume("b", source="b"), Labels={"skep.stateful": "true"}))
    create(cluster, with_placement(replace(WEB, Name="a"), **ON_W1))
    create(cluster, with_volume("c", count=3, source="c-{{.Task.Slot}}"))

    hazards = plan(cluster, "w1").Hazards

    assert [(hazard.Kind, hazard.Object) for hazard in hazards] == [
        ("data", "service c"),
        ("downtime", "service b"),
        ("downtime", "service a"),
    ]
    assert hazards[1].Message.startswith("b.1 will be down: it waits for the volume b on host-w1")
    assert drain(cluster, "w1").WaitingServices == []


def test_services_with_a_home_are_stopped_and_named_as_waiting(cluster) -> None:
    services = [with_volume("shop_db"), with_volume("shop_worker")]
    request = StackDeployRequest(Spec=StackSpec(Name="shop", Services=services))
    cluster.call(deploy_stack(cluster.env, request, SYSTEM))
    cluster.wait(30)
    home = get_nodes(cluster, "shop_db")[1]

    result = plan(cluster, home)
    status = drain(cluster, home)

    assert [(move.Action, move.IsForced) for move in result.Moves] == [("wait", False)] * 2
    assert (result.Hazards[0].Kind, result.Hazards[0].Message) == (
        "downtime",
        f"shop_db.1 will be down: it waits for the volume data on host-{home}, which is drained",
    )
    assert (status.State, status.WaitingServices) == ("complete", ["shop_db", "shop_worker"])


def test_job_may_finish_and_its_next_run_leaves_its_data(cluster) -> None:
    create(cluster, WEB)
    cluster.call(drain_node(cluster.env, "w3", DrainRequest()))
    service = replace(with_volume("backup"), Mode=job(1, 1))
    create(cluster, service)
    running = plan(cluster, "w2")
    cluster.wait(5)

    assert [move.Action for move in running.Moves] == ["finish"]
    assert [hazard.Message for hazard in plan(cluster, "w2").Hazards] == [
        "its next task will start on another node, with an empty volume data: its data stays on "
        "host-w2"
    ]


def test_deadline_of_zero_forces_every_task(cluster) -> None:
    create(cluster, WEB)

    result = plan(cluster, "w1", Deadline=0)

    assert [(move.Action, move.IsForced) for move in result.Moves] == [("stop-first", True)]
    assert "stopped at the deadline" in result.Hazards[0].Message


def test_plan_of_a_scope_names_only_its_services(cluster) -> None:
    create(cluster, with_volume())

    result = plan(cluster, "w1", view=ScopedView(cluster.view.state, {"shop"}))

    assert (result.Hazards, result.Moves) == ([], [])
