"""Services with `skep.same-node` stay together, whatever happens to their node."""

import pytest

from manager.orchestrator.claims.core.split_stacks import check_split_stacks
from skep.api.errors import Conflict
from skep.api.types.cluster_networks import PortConfig
from skep.api.types.data.volume_operations import VolumeOperationPhase
from skep.api.types.deploys.stacks import DeployState
from skep.api.types.nodes import NodeAvailability
from skep.api.types.services import ReplicatedJob, ServiceMode
from skep.api.types.tasks import TaskState
from tests.stateful.cluster import NODES
from tests.unit.manager.data.moves.world import LOGS, PG, shop
from tests.unit.manager.orchestrator.claims.world import (
    app,
    get_pending_reason,
    set_availability,
)
from tests.unit.manager.stacks.harness import CANARY, stack

__all__ = ["shop"]


def member(name, *mounts, labels=None, **options):
    return app(name, *mounts, labels={"skep.same-node": "true", **(labels or {})}, **options)


SITES = [member("proxy"), member("web", count=2), member("api", labels={"skep.stateful": "false"})]


def list_nodes(shop):
    tasks = (t for t in shop.view.tasks if t.status.State is t.desired_state is TaskState.RUNNING)
    return sorted(task.node_id for task in tasks)


def deploy(shop, *services):
    assert shop.deploy(stack(*services)) is DeployState.DEPLOYED
    (node_id,) = set(list_nodes(shop))
    return node_id


@pytest.mark.parametrize("fault", ["drain", "loss"])
def test_stack_without_data_leaves_its_node_as_a_whole(shop, fault):
    old = deploy(shop, *SITES)
    shop.replace_leader(1, from_snapshot=True)
    shop.wait(10)

    if fault == "drain":
        set_availability(shop, old, NodeAvailability.DRAIN)
    else:
        shop.cut_off(old, loses_power=True)
        shop.wait(90)

    assert list_nodes(shop) in [[node_id] * 4 for node_id in NODES if node_id != old]


def test_stack_waits_for_its_data_during_a_drain(shop):
    home = deploy(shop, *SITES, member("db", PG))

    set_availability(shop, home, NodeAvailability.DRAIN)
    assert list_nodes(shop) == []
    reason = get_pending_reason(shop, "proxy")
    assert reason.startswith(f"waits for the volume pg on host-{home}, which is drained")

    set_availability(shop, home, NodeAvailability.ACTIVE)
    assert list_nodes(shop) == [home] * 5


@pytest.mark.parametrize("node_id", NODES)
def test_first_phase_chooses_the_node_that_a_later_service_needs(shop, node_id):
    for agent in shop.agents.values():
        agent.planned_exits["job"] = 1, TaskState.COMPLETE
    job = app("migrate", LOGS, image="job", mode=ServiceMode(ReplicatedJob=ReplicatedJob()))
    waits = {"skep.depends_on": "migrate:complete"}
    proxy = member("proxy", on=f"==host-{node_id}", labels=waits)

    assert deploy(shop, job, member("db", PG), member("web", LOGS, labels=waits), proxy) == node_id


def test_running_stack_gathers_at_its_data_and_a_rollback_frees_it(shop):
    shop.launch(app("db", PG), app("web", count=3))

    assert deploy(shop, member("db", PG), member("web", count=3), member("proxy")) == shop.old
    assert shop.roll_back() is DeployState.DEPLOYED
    assert len(set(list_nodes(shop))) > 1


def test_canary_runs_on_the_node_of_its_stack(shop):
    port = PortConfig(TargetPort=80, PublishedPort=80)
    old, new = (member("web", image=image, labels=CANARY, port=port) for image in ("v1", "v2"))
    home = deploy(shop, member("proxy"), old)

    assert shop.deploy(stack(member("proxy"), new)) is DeployState.PAUSED
    assert list_nodes(shop) == [home] * 3


def test_new_constraint_of_one_service_moves_all(shop):
    deploy(shop, *SITES, member("admin", on="==host-w1"))

    shop.deploy(stack(*SITES, member("admin", on="==host-w2")))
    shop.wait(15)

    assert list_nodes(shop) == ["w2"] * 5


def test_move_takes_all_volumes_and_the_other_services_follow(shop):
    shop.launch(*SITES, member("db", PG), member("logger", LOGS))

    shop.move("pg")
    shop.wait_for(VolumeOperationPhase.COMPLETED)
    shop.wait(15)

    assert (list_nodes(shop), shop.list_volumes(shop.new)) == ([shop.new] * 6, ["logs", "pg"])
    assert [*check_split_stacks(shop.view)] == []


@pytest.mark.parametrize(("budget", "min_running"), [("0", 3), ("50%", 2)])
def test_tasks_follow_their_stack_within_the_budget(shop, budget, min_running):
    web = member("web", count=4, image="slow", labels={"skep.max-unavailable": budget})
    shop.launch(web, member("db", PG))
    for agent in shop.agents.values():
        agent.start_times_s["slow"] = 7

    shop.move("pg")
    counts = []
    for _ in range(90):
        shop.wait(1)
        tasks = shop.view.tasks.by(service=shop.get("web").id)
        counts.append(sum(task.status.State is TaskState.RUNNING for task in tasks))

    assert (min(counts), list_nodes(shop)) == (min_running, [shop.new] * 5)


def test_move_is_refused_if_another_service_cannot_follow(shop):
    shop.launch(member("db", PG), member("proxy", on="==host-w1"))

    with pytest.raises(Conflict, match="does not meet the constraints of shop_proxy"):
        shop.move("pg")


def test_plan_refuses_constraints_that_exclude_each_other(shop):
    plan = shop.plan(stack(member("a", on="==host-w1"), member("b", on="==host-w2")))

    assert "must run on one node, but no node meets all their constraints" in plan.Errors[0]


def test_data_on_two_nodes_refuses_a_deploy_and_keeps_its_tasks(shop):
    shop.launch(app("db", PG, on="==host-w1"), app("logger", LOGS, on="==host-w2"))
    db, logger = member("db", PG), member("logger", LOGS)

    (error,) = shop.plan(stack(db, logger)).Errors
    assert "`skep volume move pg host-w2`" in error

    shop.update("db", db)
    shop.update("logger", logger)
    shop.wait(40)
    assert list_nodes(shop) == ["w1", "w2"]
    assert [finding.Reason for finding in check_split_stacks(shop.view)] == ["split-stack"]
