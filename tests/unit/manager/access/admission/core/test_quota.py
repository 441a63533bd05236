"""A change may raise a scope's use only up to its quota."""

import pytest
from msgspec.structs import replace

from manager.access.admission.core.quota import compute_scope_usage
from manager.rollouts.core.machine import RolloutCommand
from manager.rollouts.operations import control_rollout
from manager.state.objects.service import JobRun
from skep.api.types.auth.access import Quota
from skep.api.types.tasks import TaskState
from tests.unit.manager.access.admission.harness import (
    CANARY,
    IN_SHOP,
    container,
    labels,
    refused,
    replicas,
    task,
)

MIB = 1 << 20


def limits(memory_mib, cpus=1.0):
    return task(
        Resources={"Limits": {"MemoryBytes": memory_mib * MIB, "NanoCPUs": int(cpus * 1e9)}}
    )


def get_usage(teams):
    return compute_scope_usage(teams.view, teams.policy.Scopes[0])


@pytest.mark.parametrize(
    ("change", "tasks"),
    [
        (replicas(5), 5),
        ({"Mode": {"Global": {}}}, 3),
        ({"Mode": {"GlobalJob": {}}, **task(Placement={"Constraints": ["node.id != w1"]})}, 2),
        ({"Mode": {"ReplicatedJob": {"MaxConcurrent": 2, "TotalCompletions": 50}}}, 2),
        (labels({"skep.autoscale.max": "7", "skep.autoscale.cpu": "0.5"}), 7),
    ],
)
def test_service_counts_with_the_most_tasks_that_it_may_have(teams, change, tasks):
    teams.create("alice", "shop_web", change, limits(100))
    assert get_usage(teams)[:3] == (tasks, tasks * 10**9, tasks * 100 * MIB)


@pytest.mark.parametrize(
    ("quota", "message"),
    [
        (Quota(Tasks=4), "5 tasks, but its quota allows 4"),
        (Quota(CPUs=2), "2.5 CPUs, but its quota allows 2"),
        (Quota(Memory="400m"), "500 MiB of memory, but its quota allows 400"),
    ],
)
def test_quota_covers_all_stacks_of_the_scope(teams, quota, message):
    teams.apply(Quota=quota)
    teams.create("bob", "blog_web", replicas(9))
    teams.create("root", "shop_web", IN_SHOP, replicas(2), limits(100, 0.5))
    teams.create("alice", "cart_api", replicas(2), limits(100, 0.5))
    with refused(f"the scope shop would use {message}"):
        teams.change("olga", "cart_api", replicas(3))
    with refused(message):
        teams.create("erin", "shop_new", limits(100, 0.5))


def test_quota_needs_limits_and_counts_a_higher_reservation(teams):
    teams.apply(Quota=Quota(Memory="1g"))
    reservation = task(Resources={"Reservations": {"MemoryBytes": 2048 * MIB}})
    with refused("service shop_web needs a limit: set --limit-memory"):
        teams.create("alice", "shop_web")
    with refused("2048 MiB"):
        teams.create("alice", "shop_web", limits(10), reservation)


def test_change_that_does_not_raise_the_use_is_allowed_above_the_quota(teams):
    teams.create("alice", "shop_web", replicas(5))
    teams.wait(5)
    teams.apply(Quota=Quota(Tasks=1, Memory="1m"))
    teams.change("alice", "shop_web", container(Image="v2"))
    teams.change("olga", "shop_web", replicas(4))
    with refused("needs a limit"):
        teams.change("olga", "shop_web", replicas(5))


def test_older_tasks_count_until_they_are_replaced(teams):
    teams.apply(Quota=Quota(Memory="400m"))
    teams.create("alice", "shop_web", replicas(4), limits(100))
    teams.wait(5)
    teams.change(
        "alice", "shop_web", limits(10), {"UpdateConfig": {"Parallelism": 1, "Delay": 10**11}}
    )
    teams.wait(20)
    with refused("410 MiB"):
        teams.create("alice", "shop_new", limits(100))
    teams.wait(400)
    assert get_usage(teams).memory_bytes == 40 * MIB


def test_rollout_needs_room_for_both_sides_and_can_always_end(teams):
    teams.apply(Quota=Quota(Tasks=3))
    teams.create("alice", "shop_web", replicas(2), labels(CANARY))
    teams.wait(5)
    with refused("would use 4 tasks"):
        teams.change("alice", "shop_web", container(Image="v2"))
    teams.apply(Quota=Quota(Tasks=4))
    teams.change("alice", "shop_web", container(Image="v2"))
    teams.wait(5)
    teams.apply(Quota=Quota(Tasks=0))
    teams.call(control_rollout(teams.env_of("olga"), "shop_web", RolloutCommand.ABORT))
    assert get_usage(teams).tasks == 2


def test_running_tasks_of_a_shrunken_cron_job_still_count(teams, monkeypatch):
    monkeypatch.setattr("tests.stateful.agent._JOB_S", 60)
    teams.apply(Quota=Quota(Tasks=3))
    job = {"Mode": {"ReplicatedJob": {"MaxConcurrent": 3, "TotalCompletions": 3}}}
    teams.create("alice", "shop_job", job, labels({"skep.schedule": "0 0 1 6 *"}))
    service = teams.find("shop_job")
    started = replace(service, job=JobRun(iteration=1, started_ns=teams.env.store.now_ns()))
    teams.call(teams.env.store.update(lambda tx: tx.services.update(started)))
    teams.wait(5)
    teams.change("alice", "shop_job", {"Mode": {"ReplicatedJob": {"MaxConcurrent": 1}}})
    teams.wait(5)
    assert [task.status.State for task in teams.view.tasks] == [TaskState.RUNNING] * 3
    with refused("would use 4 tasks"):
        teams.create("alice", "shop_web")
