"""Autoscaling on the manager's real loops, with simulated nodes and load."""

import pytest
from msgspec.structs import replace

from manager.autoscale.core.autoscaler import to_scaling_event
from manager.autoscale.status import NotAutoscaled, list_autoscalers
from manager.rollouts.core.machine import RolloutCommand
from manager.rollouts.operations import control_rollout
from manager.secrets.kinds import SECRET
from manager.secrets.operations import create_object
from manager.services.create import create_service
from manager.services.remove import remove_service
from manager.state.core.tables import SERVICES
from manager.state.core.watch import WatchFilter
from skep.api.types.secrets import SecretSpec
from skep.api.types.services import UpdateConfig
from skep.api.types.tasks import TaskState
from tests.stateful.cluster import NODES
from tests.unit.manager.autoscale.simulation import (
    MIB,
    QUERY,
    ROUTE,
    Simulation,
    count_reversals,
    make_noise,
    stack_spec,
)

CPU = {"max": 50, "cpu": "50%"}
REQUESTS = {"max": 50, "requests": "10/s"}
CANARY = {"skep.rollout.strategy": "canary", "skep.rollout.steps": "50:pause,100"}
BLUE_GREEN = {"skep.rollout.strategy": "blue-green", "skep.rollout.steps": "0:pause,50:pause,100"}


def set_backlog(sim, value):
    sim.cluster.leader.metrics.values["backlog"] = value


def promote(sim):
    sim.cluster.call(control_rollout(sim.cluster.env, "web", RolloutCommand.PROMOTE))


@pytest.mark.parametrize("delay_s", [0, 1.5, 3, 4.5])
@pytest.mark.parametrize(
    ("autoscale", "cpu_limit", "work"), [(REQUESTS, 0, 19), (CPU, 1, 0.95)], ids=["requests", "cpu"]
)
def test_ten_times_the_load_is_met_within_20_s(sim, autoscale, cpu_limit, work, delay_s):
    sim.deploy(stack_spec(autoscale, ROUTE, replicas=2, cpu_limit=cpu_limit))
    sim.work = work
    sim.run(20 + delay_s)
    assert sim.history == [2]

    sim.work *= 10
    needed = sim.work / (cpu_limit or 11)

    assert sim.run(60, until=lambda: sim.running >= needed) <= 20


def test_count_settles_at_the_load_after_tasks_without_a_limit_are_overloaded(sim):
    sim.deploy(stack_spec(CPU, replicas=2))
    sim.run(15)

    sim.work = 10
    sim.run(60)

    assert 18 <= max(sim.history) == sim.replicas <= 22


@pytest.mark.slow
@pytest.mark.parametrize(("autoscale", "work"), [(CPU, 3), (REQUESTS, 60)], ids=["cpu", "requests"])
def test_count_does_not_flap_in_an_hour_of_noise(sim, autoscale, work):
    sim.deploy(stack_spec(autoscale, ROUTE, replicas=6))
    sim.work, sim.noise = work, make_noise(seed=1, deviation=0.1)

    sim.run(3600)

    assert count_reversals(sim.history) == 0
    assert sim.replicas <= 9


def test_count_falls_only_after_the_window(sim):
    sim.deploy(stack_spec({**CPU, "down-window": "1m"}, replicas=8))
    sim.work = 4
    sim.run(20)

    sim.work = 0.9
    sim.run(55)
    assert sim.history == [8]
    assert sim.status.Message.startswith("the load needs 2 replicas; the down-window ends in")

    sim.run(25)
    assert sim.replicas == 2


def test_new_leader_waits_one_window_before_it_scales_down(sim):
    sim.deploy(stack_spec({**CPU, "down-window": "1m"}, replicas=8))
    sim.run(50)

    sim.cluster.replace_leader(1, from_snapshot=True)

    assert 60 <= sim.run(100, until=lambda: sim.replicas < 8) <= 75


@pytest.mark.slow_cases
@pytest.mark.parametrize("metric", ["cpu", "memory"])
@pytest.mark.parametrize(
    "labels", [{}, CANARY, BLUE_GREEN], ids=["rolling", "canary", "blue-green"]
)
def test_idle_service_does_not_grow_during_an_update(sim, metric, labels):
    update = UpdateConfig(Parallelism=2, Order="start-first", Delay=10**10)
    sim.idle_cores, sim.memory_bytes = 0.48, 48 * MIB
    for image in ("old", "new"):
        policy = {"max": 50, metric: "50%"}
        sim.deploy(stack_spec(policy, labels, replicas=4, image=image, update=update))
        sim.run(40)
    if labels:
        promote(sim)
        sim.run(40)

    assert sim.history == [4]


@pytest.mark.slow_cases
@pytest.mark.parametrize("labels", [CANARY, BLUE_GREEN], ids=["canary", "blue-green"])
def test_rollout_scales_on_the_total_load_and_keeps_its_step(sim, labels):
    policy = {**CPU, "down-window": "20s"}
    sim.work = 2
    sim.deploy(stack_spec(policy, labels, replicas=4))
    sim.deploy(stack_spec(policy, labels, image="new"))
    sim.run(60)
    rollout = sim.cluster.view.rollouts.require(sim.service.id)
    assert (sim.history, rollout.state) == ([4], "paused")

    sim.work = 4
    sim.run(40)

    replicas = sim.replicas
    assert 7 <= replicas <= 9
    assert sim.cluster.view.rollouts.require(sim.service.id) == rollout
    sim.cluster.call(control_rollout(sim.cluster.env, "web", RolloutCommand.ABORT))
    sim.run(1)
    assert min(sim.replicas, sim.running) >= replicas


@pytest.mark.slow_cases
@pytest.mark.parametrize("metric", ["cpu", "memory"])
def test_new_tasks_that_crash_do_not_drive_the_count_to_the_maximum(sim, metric):
    sim.deploy(stack_spec({"max": 50, metric: "50%"}, replicas=2))
    sim.run(15)

    sim.cluster.crashing_images.add("a")
    sim.work, sim.memory_bytes = 2, 100 * MIB
    sim.run(120)

    assert max(sim.history) == 4


def test_tasks_without_samples_count_as_at_the_target_for_scaling_down(sim):
    sim.deploy(stack_spec({**CPU, "down-window": "0"}, replicas=6))
    sim.silent_nodes = {"w1", "w2"}

    sim.run(20, until=lambda: sim.replicas < 6)

    assert sim.replicas >= 4
    assert "tasks without a sample" in sim.status.Decisions[0].Reason


@pytest.mark.parametrize("backlog", [0, 20], ids=["from zero", "from two"])
def test_unreachable_prometheus_leads_to_the_fallback(sim, backlog):
    set_backlog(sim, backlog)
    sim.deploy(stack_spec({**QUERY, "min": 0, "max": 9, "fallback": 5, "down-window": "5s"}))
    sim.run(15)
    assert sim.replicas == backlog // 10

    sim.cluster.leader.metrics.is_down = True
    sim.run(10)
    assert sim.replicas == backlog // 10
    sim.run(60)

    assert sim.running == 5
    assert sim.status.Decisions[0].Reason.startswith("fallback, because the metric query cannot")
    assert "connection refused" in sim.status.Problem
    sim.cluster.leader.metrics.is_down = False
    sim.run(20)
    assert (sim.replicas, sim.status.Problem) == (backlog // 10, "")


def test_new_leader_of_a_large_cluster_awaits_the_first_samples_before_the_fallback(sim):
    sim.deploy(stack_spec({**CPU, "fallback": 5}))
    sim.run(60)
    sim.silent_nodes = set(NODES)
    sim.cluster.replace_leader(1, from_snapshot=False)
    sim.cluster.leader.sessions.stats.sample_period_s = 25

    sim.run(50)
    assert (sim.history, sim.status.Problem) == ([1], "")

    sim.run(40)
    assert sim.history == [1, 5]


def test_node_without_a_gateway_keeps_a_service_from_scaling_to_zero(sim):
    sim.silent_nodes = {NODES[2]}
    sim.deploy(stack_spec({**REQUESTS, "min": 0, "down-window": "5s"}, ROUTE))

    sim.run(40)

    assert sim.history == [1]
    assert "no gateway counts the requests of node host-w3" in sim.status.Problem


@pytest.mark.slow
def test_request_wakes_a_service_after_an_hour_of_silence(sim):
    sim.deploy(stack_spec({**REQUESTS, **CPU, "min": 0, "up-window": "1m"}, ROUTE))
    sim.idle_cores = 0.01
    sim.run(3600)
    assert sim.history == [1, 0]

    sim.work = 2
    sim.run(0.5)
    sim.work = 0

    assert sim.run(10, until=lambda: sim.running) < 1.1


def test_rollout_of_a_service_at_zero_gets_a_task(sim):
    set_backlog(sim, 0)
    policy = {**QUERY, "min": 0, "max": 3, "down-window": "0"}
    sim.deploy(stack_spec(policy, CANARY, replicas=0))

    warnings = sim.deploy(stack_spec(policy, CANARY, image="new"))
    sim.run(20)

    assert not any("no replicas" in warning for warning in warnings)
    assert sim.cluster.view.rollouts.require(sim.service.id).share == 50
    assert sim.status.Decisions[0].Reason == "a rollout needs a task"


def test_query_uses_the_credentials_in_its_secret(sim):
    sim.cluster.call(create_object(sim.cluster.env, SECRET, SecretSpec(Name="token", Data=b"abc")))

    sim.deploy(stack_spec({**QUERY, "max": 3, "prometheus.secret": "token"}))
    sim.run(1)

    credentials = sim.cluster.leader.metrics.credentials["http://prometheus"]
    assert credentials.headers == (("Authorization", "Bearer abc"),)


def test_queries_stop_with_their_service(sim):
    sim.deploy(stack_spec({**QUERY, "max": 3}))
    sim.run(6)

    sim.cluster.call(remove_service(sim.cluster.env, "web"))
    sim.cluster.leader.metrics.queries.clear()
    sim.cluster.wait(30)

    assert (sim.cluster.leader.metrics.queries, list_autoscalers(sim.cluster.env)) == ([], [])


def test_decision_is_an_event_with_its_numbers(sim):
    set_backlog(sim, 42)
    with sim.cluster.leader.store.watch(WatchFilter(SERVICES)) as changes:
        sim.deploy(stack_spec({**QUERY, "max": 9}))
        sim.run(10)
        events = [to_scaling_event(event) for batch in iter(changes.poll, []) for event in batch]

    assert [(event.Action, event.Attributes) for event in events if event] == [
        (
            "autoscale",
            {
                "name": "web",
                "replicas.old": "1",
                "replicas.new": "5",
                "reason": "query: 42 in all, target 10 per task",
                "query.total": "42",
                "query.target": "10",
            },
        )
    ]


def test_status_says_that_new_tasks_find_no_node():
    sim = Simulation(node_cores=1)
    try:
        set_backlog(sim, 90)
        sim.deploy(stack_spec({**QUERY, "max": 5}))
        sim.run(10)

        assert sim.status.Problem.startswith(
            "the load needs 9 replicas, but skep.autoscale.max is 5; tasks without a node: 2"
        )
    finally:
        sim.cluster.close()


def test_status_of_a_service_without_the_labels_says_how_to_set_them(sim):
    sim.deploy(replace(stack_spec({}), Labels={}))

    with pytest.raises(NotAutoscaled, match=r"set the label skep\.autoscale\.max"):
        _ = sim.status


def test_service_at_zero_does_not_block_the_services_that_depend_on_it(sim):
    set_backlog(sim, 0)
    sim.deploy(stack_spec({**QUERY, "min": 0, "max": 3}, replicas=0))
    client = replace(stack_spec({}, {"skep.depends_on": "web:healthy"}), Name="worker")

    client_id = sim.cluster.call(create_service(sim.cluster.env, client)).ID
    sim.run(5)

    assert [task.status.State for task in sim.cluster.view.tasks.by(service=client_id)] == [
        TaskState.RUNNING
    ]
