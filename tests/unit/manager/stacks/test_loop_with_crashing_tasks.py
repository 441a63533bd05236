"""Tasks that crash long after their start fail their deploy, or show in `skep status`."""

from __future__ import annotations

import re

import pytest
from msgspec.structs import replace

from manager.monitoring.overview.core.observations import Observations
from manager.monitoring.overview.core.overview import build_overview
from manager.state.objects.task import Task
from manager.tasks.core.index import TaskIndex
from skep.api.compatibility import CompatibilityLevel
from skep.api.types.deploys.stacks import DeployState
from skep.api.types.monitoring.overview import Finding
from skep.api.types.services import UpdateConfig
from skep.api.types.tasks import RestartPolicy, TaskState
from skep.process.times import SECOND_NS
from tests.stateful.invariants import live_tasks
from tests.unit.manager.orchestrator.core.world import GLOBAL, job, replicas
from tests.unit.manager.stacks.harness import BROKEN, CANARY, Shop, service, stack

SLOW = "slow"
ONE = replicas(1)


def plan_exit(shop: Shop, after_s: float, state: TaskState = TaskState.FAILED) -> None:
    for agent in shop.agents.values():
        agent.planned_exits[SLOW] = after_s, state


def find_loops(shop: Shop) -> list[Finding]:
    """Return the findings about crash loops, which are the same with and without the index."""
    index, view = TaskIndex(), shop.view
    index.switch_view(view)
    while index.refresh_stale(100):
        pass
    plain = Observations(has_leader=True, voters=[], gateway_reports={})
    indexed = replace(plain, slot_counts=index.count_slots(view.services))
    first, second = (build_overview(view, o, shop.clock.now_ns()) for o in (plain, indexed))
    assert first == second
    return [finding for finding in first.Problems if finding.Reason == "crash-loop"]


def get_worker(shop: Shop) -> Task:
    return live_tasks(shop.view, shop.get("worker"))[0]


@pytest.fixture
def looping(shop: Shop) -> Shop:
    """Revision 2 has brought a worker that crashes after 20 s, and has done so three times."""
    plan_exit(shop, 20)
    shop.deploy(stack(service("worker", mode=ONE)))
    assert shop.deploy(stack(service("worker", SLOW, ONE))) is DeployState.DEPLOYED
    shop.deploy(stack(service("worker", SLOW, ONE), service("web")))
    while get_worker(shop).attempt < 3:
        assert find_loops(shop) == []
        shop.wait(1)
    return shop


def test_loop_is_an_error_at_every_moment(looping: Shop) -> None:
    (finding,) = find_loops(looping)

    pattern = r"crash loop: 3 crashes in \d+ s, since revision 2 of stack shop: .*"
    assert re.fullmatch(pattern, finding.Message)
    assert looping.view.tasks.get(finding.Command.split()[-1]).status.State is TaskState.FAILED
    for _ in range(60):
        looping.wait(1)
        assert [(f.Level, f.Name) for f in find_loops(looping)] == [("error", "shop_worker")]


def test_count_outlasts_the_task_history_and_the_leader(looping: Shop) -> None:
    looping.replace_leader(1, from_snapshot=True)
    while get_worker(looping).attempt < 13:
        looping.wait(5)

    assert len(looping.view.tasks.by(service=looping.get("worker").id)) < 13
    assert find_loops(looping)[0].Message.startswith("crash loop: 13 crashes in 5 min")


def test_finding_fades_once_the_task_stays_up(looping: Shop) -> None:
    plan_exit(looping, 10_000)

    looping.wait(120)
    assert [finding.Level for finding in find_loops(looping)] == ["warning"]
    looping.wait(600)
    assert find_loops(looping) == []


def test_fix_ends_the_finding_at_once(looping: Shop) -> None:
    assert looping.deploy(stack(service("worker", "v3", ONE))) is DeployState.DEPLOYED
    assert find_loops(looping) == []


def test_scaling_keeps_the_count_and_is_not_blamed(looping: Shop) -> None:
    looping.deploy(stack(service("worker", SLOW), service("web")))
    looping.wait(30)

    assert "since revision 2 " in find_loops(looping)[0].Message


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    ("after_s", "state"), [(20, TaskState.COMPLETE), (700, TaskState.FAILED)], ids=["exit", "rare"]
)
def test_normal_exits_and_rare_crashes_are_no_loop(shop: Shop, after_s: int, state) -> None:
    plan_exit(shop, after_s, state)
    shop.deploy(stack(service("worker", SLOW, ONE)))

    while get_worker(shop).attempt < 4:
        shop.wait(after_s / 2)
        assert find_loops(shop) == []


@pytest.mark.slow_cases
@pytest.mark.parametrize("mode", [ONE, GLOBAL])
def test_loop_fails_the_deploy_that_is_still_in_its_canary(shop: Shop, mode) -> None:
    plan_exit(shop, 20)
    shop.deploy(stack(service("web", labels=CANARY), service("worker", mode=mode)))
    changed = stack(service("web", "v2", labels=CANARY), service("worker", SLOW, mode))
    assert shop.deploy(changed) is DeployState.PAUSED

    shop.wait(120)

    assert shop.settle() is DeployState.ROLLED_BACK
    assert shop.revision.Reason.startswith("service shop_worker: its tasks keep failing")
    assert {*shop.images["worker"], *shop.images["web"]} == {"v1"}


def test_loop_of_an_earlier_release_does_not_fail_a_deploy(looping: Shop) -> None:
    worker = service("worker", SLOW, ONE, labels={"team": "a"})
    looping.deploy(stack(worker, service("web", "v2", labels=CANARY)))

    looping.wait(200)

    assert looping.revision.State is DeployState.PAUSED


def test_crashes_for_lack_of_another_service_do_not_fail_the_deploy(shop: Shop) -> None:
    plan_exit(shop, 12)

    shop.start(stack(service("worker", SLOW, ONE), service("setup", mode=job(1, 30))))
    shop.wait(5)
    while get_worker(shop).attempt <= 3:
        shop.wait(1)
    plan_exit(shop, 10_000)

    assert shop.settle() is DeployState.DEPLOYED


def test_crashes_that_outlast_the_start_of_other_services_fail_the_deploy(shop: Shop) -> None:
    plan_exit(shop, 12)

    state = shop.deploy(stack(service("worker", SLOW, ONE), service("setup", mode=job(1, 30))))

    assert state is DeployState.ROLLED_BACK


def test_failed_deploy_names_the_node_with_the_full_disk(shop: Shop) -> None:
    shop.agents["w2"].has_full_disk = True

    assert shop.deploy(stack(service("web", mode=GLOBAL))) is DeployState.ROLLED_BACK

    (line,) = shop.revision.Errors
    assert line.endswith(" on host-w2: no space left on device: the data root is full")


@pytest.mark.parametrize("mode", [ONE, replicas(2)])
@pytest.mark.parametrize(
    ("level", "state"),
    [(CompatibilityLevel.V0_5, "completed"), (CompatibilityLevel.V0_6, "rollback_completed")],
)
def test_crash_within_the_delay_fails_an_update_from_level_0_6(shop: Shop, mode, level, state):
    update = UpdateConfig(
        Parallelism=1, Delay=20 * SECOND_NS, Monitor=2 * SECOND_NS, FailureAction="rollback"
    )
    shop.set_level(level)
    plan_exit(shop, 7)
    shop.deploy(stack(service("worker", mode=mode, update=update)))

    shop.update("worker", service("worker", SLOW, mode, update=update))
    shop.wait(60)

    assert shop.get("worker").update_status.State == state


@pytest.mark.parametrize("restart", [None, RestartPolicy(Condition="none")])
@pytest.mark.parametrize(("ratio", "state"), [(0.34, "deployed"), (0.3, "rolled_back")])
def test_max_failure_ratio_tolerates_a_slot_that_never_starts(shop: Shop, restart, ratio, state):
    shop.agents["w2"].has_full_disk = True
    update = UpdateConfig(MaxFailureRatio=ratio)

    assert shop.deploy(stack(service("web", mode=GLOBAL, update=update, restart=restart))) == state


def test_no_ratio_tolerates_a_service_that_never_starts(shop: Shop) -> None:
    web = service("web", BROKEN, update=UpdateConfig(MaxFailureRatio=1))

    assert shop.deploy(stack(web)) is DeployState.ROLLED_BACK
    assert "its tasks keep failing" in shop.revision.Reason
