"""A scope's tasks are placed only on the nodes that its policy allows."""

import pytest
from msgspec.structs import replace

from manager.rollouts.core.machine import RolloutCommand
from manager.scheduler.core.scopes import may_run_on
from manager.stacks.core.refusals import StackRefused
from skep.api.types.deploys.stacks import DeployState
from skep.api.types.tasks import TaskState
from tests.unit.manager.access.admission.harness import (
    CANARY,
    SHOP,
    container,
    labels,
    replicas,
    task,
)

GLOBAL = {"Mode": {"Global": {}}}
NOT_W1 = ["node.id != w1"]


def list_nodes(cluster, name):
    """Return the nodes of a service's current tasks; "" for a task that waits for a node."""
    tasks = cluster.view.tasks.by(service=cluster.find(name).id)
    live = (t for t in tasks if t.desired_state <= TaskState.COMPLETE)
    return sorted(t.node_id if t.status.State > TaskState.PENDING else "" for t in live)


def test_managers_are_excluded_unless_the_scope_allows_them(teams):
    manager = teams.view.nodes.get("m1")
    assert (may_run_on(SHOP, manager), may_run_on(replace(SHOP, Managers=True), manager)) == (
        False,
        True,
    )


@pytest.mark.parametrize("mode", [replicas(2), GLOBAL, {"Mode": {"GlobalJob": {}}}])
def test_tasks_stay_on_the_scopes_nodes(teams, mode):
    teams.apply(Nodes=NOT_W1)
    teams.start_as("alice", teams.build("shop_web", mode))
    teams.create("bob", "blog_web", GLOBAL)
    assert teams.settle() is DeployState.DEPLOYED
    assert list_nodes(teams, "shop_web") == ["w2", "w3"]
    assert list_nodes(teams, "blog_web") == ["w1", "w2", "w3"]


def test_pending_task_says_why_and_follows_a_new_policy(teams):
    teams.apply(Nodes=NOT_W1)
    on_w1 = task(Placement={"Constraints": ["node.id == w1"]})
    with pytest.raises(StackRefused, match="keys 'nodes' and 'managers' exclude 1 node"):
        teams.start_as("alice", teams.build("shop_web", on_w1))
    teams.create("alice", "shop_agent", GLOBAL)
    service = teams.create("alice", "shop_web", on_w1)
    teams.wait(5)
    (pending,) = teams.view.tasks.by(service=service.id)
    assert "the scope's keys 'nodes' and 'managers' exclude 1 node" in pending.status.Err
    teams.apply()
    teams.wait(5)
    assert list_nodes(teams, "shop_web") == ["w1"]
    assert list_nodes(teams, "shop_agent") == ["w1", "w2", "w3"]


def test_running_tasks_are_not_evicted_but_their_replacements_move(teams):
    teams.create("alice", "shop_web", replicas(3))
    teams.create("alice", "shop_agent", GLOBAL)
    teams.wait(5)
    teams.apply(Nodes=NOT_W1)
    teams.wait(30)
    assert list_nodes(teams, "shop_web") == list_nodes(teams, "shop_agent") == ["w1", "w2", "w3"]
    for name in ("shop_web", "shop_agent"):
        teams.change("alice", name, container(Image="v2"))
    teams.wait(120)
    assert {*list_nodes(teams, "shop_web")} == {"w2", "w3"}
    assert "" not in list_nodes(teams, "shop_agent")
    assert teams.find("shop_agent").update_status.State == "completed"


def test_global_rollout_uses_only_the_scopes_nodes(teams):
    teams.apply(Nodes=NOT_W1)
    service = teams.create(
        "alice", "shop_agent", GLOBAL, labels({**CANARY, "skep.rollout.bake": "1s"})
    )
    teams.wait(5)
    teams.change("alice", "shop_agent", container(Image="v2"))
    teams.wait(30)
    teams.control("agent", RolloutCommand.PROMOTE)
    teams.wait(60)
    assert teams.view.rollouts.get(service.id).state == "completed"
    assert list_nodes(teams, "shop_agent") == ["w2", "w3"]
