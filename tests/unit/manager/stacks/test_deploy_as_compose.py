"""The managers' part of Compose's behaviour: settings, tasks that end, and early names."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from manager.monitoring.overview.core.overview import build_overview
from manager.orchestrator.core.dependencies import meets_condition
from manager.stacks.core.history import get_settings
from manager.stacks.manual_rollback import plan_rollback
from skep.api.labels.table.networks import DNS_EARLY
from skep.api.labels.table.services import MAY_EXIT, Condition
from skep.api.types.cluster_networks import PortConfig
from skep.api.types.containers import Mount
from skep.api.types.deploys.stacks import (
    DeployState,
    StackDefaults,
    StackProject,
    StackRollbackRequest,
    StackSettings,
    StackSpec,
)
from skep.api.types.services import ServiceSpec, UpdateConfig
from skep.api.types.tasks import RestartPolicy, TaskState
from tests.fakes.observations import observe
from tests.stateful.invariants import live_tasks
from tests.stateful.specs import with_container
from tests.unit.manager.orchestrator.core.world import replicas
from tests.unit.manager.stacks.harness import BROKEN, Shop, service, stack

_PROJECT = StackProject(Dialect="compose", Directory="/srv/shop", Folders=("data",))


def _setup(image: str, order: str = "stop-first") -> ServiceSpec:
    policy, labels = RestartPolicy(Condition="on-failure"), {MAY_EXIT.name: "auto"}
    spec = service("setup", image, replicas(1), labels=labels, restart=policy)
    return replace(spec, UpdateConfig=UpdateConfig(Parallelism=1, Order=order))


def _end_with_0(shop: Shop, *images: str) -> None:
    for agent in shop.agents.values():
        agent.planned_exits |= dict.fromkeys(images, (0, TaskState.COMPLETE))


def _list_states(shop: Shop, name: str) -> list[TaskState]:
    tasks = shop.view.tasks.by(service=shop.get(name).id)
    return [task.status.State for task in sorted(tasks, key=lambda task: task.meta.created_ns)]


def test_older_client_is_warned_only_for_a_stack_of_a_newer_one(shop: Shop) -> None:
    spec = stack(service("web"))
    shop.deploy(spec)
    assert shop.plan(spec).Warnings == []
    shop.deploy(stack(service("web", "v2")), Project=_PROJECT)

    (warning,) = shop.plan(spec).Warnings

    assert "was deployed by a newer `skep`" in warning
    assert shop.plan(spec, Project=_PROJECT).Warnings == []


def test_project_outlives_failures_rollbacks_and_other_clients(shop: Shop) -> None:
    assert get_settings(shop.view, "shop") == StackSettings(Defaults=StackDefaults.V0_6, IsNew=True)

    shop.deploy(stack(service("web")), Project=_PROJECT)
    shop.deploy(stack(service("web", "v2")))
    shop.deploy(stack(service("web", BROKEN)))
    shop.roll_back(1)

    expected = StackSettings(Defaults=StackDefaults.V0_6, Project=_PROJECT)
    assert get_settings(shop.view, "shop") == expected


def test_command_that_ends_runs_once_in_each_release(shop: Shop) -> None:
    _end_with_0(shop, "v1", "v2")

    results = [shop.deploy(stack(_setup(image))) for image in ("v1", "v2")]

    assert results == [DeployState.DEPLOYED] * 2
    assert _list_states(shop, "setup") == [TaskState.COMPLETE] * 2
    assert meets_condition(shop.view, shop.get("setup"), Condition.HEALTHY)


def test_command_that_ends_replaces_a_running_task(shop: Shop) -> None:
    _end_with_0(shop, "v2")
    shop.deploy(stack(_setup("v1", "start-first")))

    assert shop.deploy(stack(_setup("v2", "start-first"))) is DeployState.DEPLOYED
    shop.wait(5)
    assert _list_states(shop, "setup") == [TaskState.SHUTDOWN, TaskState.COMPLETE]


def test_command_that_fails_still_fails_the_deploy(shop: Shop) -> None:
    assert shop.deploy(stack(service("web"))) is DeployState.DEPLOYED
    assert shop.deploy(stack(service("web"), _setup(BROKEN))) is DeployState.ROLLED_BACK


def _database_and_client(condition: str, restart: str = "on-failure") -> StackSpec:
    policy = RestartPolicy(Condition=restart)
    return stack(
        service("db", "db", replicas(1), labels={MAY_EXIT.name: "auto"}, restart=policy),
        service("web", labels={"skep.depends_on": f"db:{condition}"}),
    )


def _end_database(shop: Shop, after_s: int) -> None:
    shop.wait(after_s)
    (task,) = live_tasks(shop.view, shop.get("db"))
    _set_state(shop, task.id, TaskState.COMPLETE)
    shop.wait(10)


def _list_problems(shop: Shop) -> list[tuple[str, str]]:
    observed = observe(shop.view)
    problems = build_overview(shop.view, observed, shop.clock.now_ns()).Problems
    return [
        (finding.Reason, finding.Command) for finding in problems if "shop_db" in finding.Command
    ]


@pytest.mark.parametrize(("condition", "after_s"), [("healthy", 5), ("started", 300)])
def test_server_that_ends_is_reported_and_the_next_deploy_starts_it(
    shop: Shop, condition: str, after_s: int
) -> None:
    spec = _database_and_client(condition)
    shop.deploy(spec)

    _end_database(shop, after_s)

    assert _list_problems(shop) == [("exited", "docker service update --force shop_db")]
    assert shop.deploy(spec) is DeployState.DEPLOYED
    assert _list_states(shop, "db") == [TaskState.COMPLETE, TaskState.RUNNING]
    assert (_list_problems(shop), shop.plan(spec).Changes) == ([], [])


@pytest.mark.parametrize(("condition", "restart"), [("started", "on-failure"), ("healthy", "none")])
def test_setup_that_ends_after_its_deploy_has_done_its_work(
    shop: Shop, condition: str, restart: str
) -> None:
    spec = _database_and_client(condition, restart)
    shop.deploy(spec)

    _end_database(shop, 30)

    plan = shop.plan(spec)
    assert (_list_problems(shop), plan.Changes, plan.Hazards) == ([], [], [])


@pytest.mark.parametrize(("after_s", "reasons"), [(30, []), (300, ["exited"])])
def test_worker_that_ends_after_a_long_run_is_a_warning(shop, after_s, reasons):
    labels, policy = {MAY_EXIT.name: "auto"}, RestartPolicy(Condition="on-failure")
    shop.deploy(stack(service("db", "db", replicas(1), labels=labels, restart=policy)))

    _end_database(shop, after_s)

    observed = observe(shop.view)
    problems = build_overview(shop.view, observed, shop.clock.now_ns()).Problems
    own = [(f.Level, f.Reason) for f in problems if f.Name == "shop_db"]
    assert own == [("warning", reason) for reason in reasons]


def test_rollback_does_not_restart_a_service_because_it_was_restarted(shop: Shop) -> None:
    shop.deploy(stack(service("db"), service("web")))
    spec = shop.get("db").spec
    shop.update("db", replace(spec, TaskTemplate=replace(spec.TaskTemplate, ForceUpdate=1)))
    shop.wait(30)
    shop.deploy(stack(service("db"), service("web", "v2")))
    task_ids = [task.id for task in live_tasks(shop.view, shop.get("db"))]

    assert shop.roll_back(1) is DeployState.DEPLOYED

    assert shop.images["web"] == ["v1", "v1"]
    assert [task.id for task in live_tasks(shop.view, shop.get("db"))] == task_ids


def test_rollback_names_the_command_that_it_runs_again(shop: Shop) -> None:
    _end_with_0(shop, "v1", "v2")
    shop.deploy(stack(_setup("v1")))
    assert shop.plan(stack(_setup("v2"))).Hazards == []
    shop.deploy(stack(_setup("v2")))

    (hazard,) = shop.call(plan_rollback(shop.env, "shop", StackRollbackRequest())).Hazards

    assert (hazard.Kind, hazard.Object) == ("data", "service shop_setup")
    assert "service_completed_successfully" in hazard.Remedy


def _list_targets(shop: Shop, network_name: str) -> set[str]:
    network_id, service_id = shop.view.networks.find(name=network_name).id, shop.get("db").id
    views = [agent.overlays for agent in shop.agents.values()]
    return {target for view in views for target in view.targets(network_id, service_id)}


def _set_state(shop: Shop, task_id: str, state: TaskState) -> None:
    agent = shop.agents[shop.view.tasks.require(task_id).node_id]
    agent._enter(task_id, state)
    shop.wait(1)


@pytest.mark.parametrize("switch", ["auto", "off"])
def test_starting_tasks_stand_in_until_one_is_healthy(
    shop: Shop, switch: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("tests.stateful.agent._START_S", 100)
    port, labels = PortConfig(Protocol="tcp", TargetPort=80), {DNS_EARLY.name: switch}
    shop.start(stack(service("db", labels=labels, networks=("net",), port=port)))
    shop.wait(5)
    first, second = (task.id for task in shop.view.tasks.by(service=shop.get("db").id))

    assert _list_targets(shop, "shop_net") == ({first, second} if switch == "auto" else set())
    assert _list_targets(shop, "ingress") == set()
    _set_state(shop, first, TaskState.RUNNING)
    assert _list_targets(shop, "shop_net") == {first}
    _set_state(shop, first, TaskState.FAILED)
    assert _list_targets(shop, "shop_net") == ({second} if switch == "auto" else set())


def test_mounts_that_docker_has_sorted_replace_no_task(shop: Shop) -> None:
    mounts = [Mount(Type="tmpfs", Target=target) for target in ("/a", "/b")]
    shop.deploy(stack(with_container(service("web"), Mounts=mounts)))

    assert shop.plan(stack(with_container(service("web"), Mounts=mounts[::-1]))).Changes == []


@pytest.mark.parametrize(
    ("wire_version", "connected_s", "states"),
    [
        (2, 0, [TaskState.FAILED, TaskState.RUNNING]),
        (2, 60, [TaskState.COMPLETE]),
        (3, 0, [TaskState.COMPLETE]),
    ],
    ids=["older node's reboot", "older node's command", "newer node's command"],
)
def test_server_that_exits_with_0_in_the_reboot_of_an_older_node_comes_back(
    shop: Shop, wire_version: int, connected_s: int, states: list[TaskState]
) -> None:
    shop.deploy(stack(_setup("v1")))
    (task,) = shop.view.tasks.by(service=shop.get("setup").id)
    agent = shop.agents[task.node_id]
    agent.wire_version = wire_version
    agent.connect(shop.leader)
    shop.wait(connected_s + 1)

    async def end() -> None:
        agent.kill_all(end_state=TaskState.COMPLETE)

    shop.call(end())
    shop.wait(20)

    assert _list_states(shop, "setup") == states
