"""A release that fails in its watch period is rolled back, once, and only if nothing came later."""

from __future__ import annotations

import re

import pytest
from msgspec.structs import replace

from manager.monitoring.overview.core.deploys import check_stacks
from manager.reporting.traffic_verdicts import ERROR_RATE, SLOW_RESPONSES
from manager.rollouts.core.machine import RolloutCommand
from manager.secrets.kinds import SECRET
from manager.secrets.rotate import rotate_secret_or_config
from manager.services.create import create_service
from manager.services.remove import remove_service
from manager.services.update import update_service
from manager.stacks.machine import to_stack_event
from manager.stacks.status import inspect_stack, list_history
from manager.state.core.tables import STACK_REVISIONS
from manager.state.core.watch import WatchFilter
from manager.state.objects.rollout import RolloutState
from manager.state.objects.task import Task
from manager.state.queries.rollouts import active_rollout
from skep.api.access.principal import SYSTEM
from skep.api.compatibility import CompatibilityLevel
from skep.api.types.cluster_networks import PortConfig
from skep.api.types.deploys.stacks import DeployState, StackDefaults, StackSpec, WatchState
from skep.api.types.services import ServiceSpec
from tests.stateful.invariants import live_tasks
from tests.stateful.specs import content_values, with_container
from tests.unit.manager.orchestrator.core.world import job, replicas, spec
from tests.unit.manager.stacks.harness import BROKEN, CANARY, EXIT_1, Shop, service, stack
from tests.unit.manager.stacks.releases import WATCHED, report_errors

ONE = replicas(1)


def release(image: str, *others: ServiceSpec, labels=WATCHED, key: bytes = b"") -> StackSpec:
    secrets = ("shop_key",) if key else ()
    worker = service("worker", f"worker:{image}", ONE, secrets=secrets)
    return stack(service("web", image, labels=labels), worker, *others, key=key)


@pytest.fixture
def watched(shop: Shop) -> Shop:
    """Revision 2 is deployed and watched. Its worker crashes a minute after each start."""
    shop.plan_crashes("worker:v2", 60)
    shop.deploy(release("v1"))
    assert shop.deploy(release("v2")) is DeployState.DEPLOYED
    return shop


def list_results(shop: Shop) -> list[tuple[DeployState, WatchState | None]]:
    history = reversed(list_history(shop.env, "shop"))
    return [(entry.State, entry.Watch and entry.Watch.State) for entry in history]


def list_findings(shop: Shop) -> list[tuple[str, str]]:
    return [(f.Level, f.Reason) for f in check_stacks(shop.view, shop.clock.now_ns())]


def test_crashing_worker_rolls_the_whole_release_back(watched: Shop) -> None:
    watched.leader.tunnels.log = b"KeyError: 'price'\n"
    assert list_findings(watched) == [("progress", "watching")]

    watched.wait(200)

    assert list_results(watched) == [("deployed", None), ("rolled_back", "failed")]
    assert watched.images == {"web": ["v1", "v1"], "worker": ["worker:v1"]}
    pattern = r"\d+ (s|min) after its deploy: service shop_worker: its tasks keep failing: (.*)"
    assert re.fullmatch(pattern, watched.revision.Reason)[2] == EXIT_1
    assert inspect_stack(watched.env, "shop").FailedTasks[0].Log == "KeyError: 'price'"
    assert list_findings(watched) == [("warning", "deploy-rolled-back")]


def test_healthy_release_passes_and_later_crashes_change_nothing(shop: Shop) -> None:
    shop.plan_crashes("worker:v2", 320)
    shop.deploy(release("v1"))
    shop.deploy(release("v2"))

    shop.wait(1000)

    assert (list_results(shop)[1], list_findings(shop)) == (("deployed", "passed"), [])
    assert shop.view.stack_revisions.require("shop.2").baseline.services == {}


def test_crash_just_before_the_end_extends_the_period(shop: Shop) -> None:
    shop.deploy(release("v1"))
    shop.deploy(release("v2"))
    shop.wait(290)

    for _ in range(2):
        shop.crash("worker")
        shop.wait(30)

    assert shop.settle() is DeployState.ROLLED_BACK


@pytest.mark.parametrize("labels", [{}, {"skep.auto-rollback": "off"}])
def test_release_without_a_period_is_not_watched(shop: Shop, labels: dict[str, str]) -> None:
    shop.plan_crashes("worker:v2", 60)
    shop.deploy(release("v1"))
    shop.deploy(release("v2", labels=labels))

    shop.wait(300)

    assert list_results(shop) == [("deployed", None)] * 2


def test_first_deploy_is_not_watched(shop: Shop) -> None:
    shop.deploy(release("v1"))

    assert list_results(shop) == [("deployed", None)]


def test_period_begins_after_the_canary_and_at_every_level(shop: Shop) -> None:
    shop.set_level(CompatibilityLevel.V0_3)
    shop.deploy(release("v1", labels=WATCHED | CANARY))
    shop.deploy(release("v2", labels=WATCHED | CANARY))
    shop.wait(600)
    shop.control("web", RolloutCommand.PROMOTE)
    assert (shop.settle(), shop.revision.Watch.State) == ("deployed", "watching")

    report_errors(shop, 20)

    assert (shop.settle(), shop.images["web"]) == ("rolled_back", ["v1", "v1"])


def test_period_survives_a_change_of_leader(watched: Shop) -> None:
    watched.replace_leader(5, from_snapshot=True)

    watched.wait(200)

    assert watched.revision.State is DeployState.ROLLED_BACK


def test_leader_that_comes_long_after_the_period_rolls_nothing_back(watched: Shop) -> None:
    watched.replace_leader(1000, from_snapshot=False)

    watched.wait(300)

    assert list_results(watched)[1] == ("deployed", "cancelled")


def test_lasting_errors_roll_back_and_keep_the_log_of_their_task(shop: Shop) -> None:
    shop.deploy(release("v1"))
    shop.deploy(release("v2"))

    report_errors(shop, 20)

    assert shop.settle() is DeployState.ROLLED_BACK
    assert shop.revision.Reason.endswith("its deploy: service shop_web: 20 % of requests fail")
    assert inspect_stack(shop.env, "shop").FailedTasks[0].Name.startswith("shop_web.")


def test_errors_from_the_first_moment_of_the_deploy_count(shop: Shop) -> None:
    shop.deploy(release("v1"))
    estimated_ns = shop.clock.now_ns() - 2 * 10**9
    shop.start(release("v2"))

    report_errors(shop, 60, started_ns=estimated_ns)

    assert shop.settle() is DeployState.ROLLED_BACK


def test_short_burst_of_errors_is_tolerated(shop: Shop) -> None:
    shop.deploy(release("v1"))
    shop.deploy(release("v2"))

    report_errors(shop, 10)
    shop.wait(400)

    assert list_results(shop)[1] == ("deployed", "passed")


def test_errors_from_before_the_deploy_do_not_count_even_for_a_new_leader(shop: Shop) -> None:
    shop.deploy(release("v1"))
    report_errors(shop, 10)
    shop.deploy(release("v2"))
    shop.replace_leader(1, from_snapshot=False)

    report_errors(shop, 100)

    assert list_results(shop)[1] == ("deployed", "watching")


@pytest.mark.slow_cases
@pytest.mark.parametrize(("seconds", "state"), [(20, "passed"), (400, "cancelled")])
def test_release_passes_only_if_earlier_errors_end(shop: Shop, seconds: int, state: str) -> None:
    shop.deploy(release("v1"))
    started_ns = shop.clock.now_ns()
    report_errors(shop, 10)
    shop.deploy(release("v2"))

    report_errors(shop, seconds, started_ns=started_ns)
    shop.wait(400)

    assert list_results(shop)[1] == ("deployed", state)


@pytest.mark.parametrize(("seconds", "state"), [(10, "deployed"), (20, "rolled_back")])
def test_errors_count_if_earlier_ones_had_stopped_but_were_still_reported(shop, seconds, state):
    shop.deploy(release("v1"))
    started_ns, web = shop.clock.now_ns(), shop.get("web")
    report_errors(shop, 10)
    shop.wait(10)
    (problem,) = shop.leader.verdicts.problems[web.id]
    problem = replace(problem, recovered_ns=shop.clock.now_ns())
    shop.leader.verdicts.put(web.id, [problem], frozenset({ERROR_RATE}))
    shop.deploy(release("v2"))

    report_errors(shop, seconds, started_ns=started_ns, recovered_ns=shop.clock.now_ns())

    assert shop.settle() == state


@pytest.mark.parametrize(("labels", "state"), [({}, "deployed"), (WATCHED, "rolled_back")])
def test_unchanged_service_is_judged_only_with_the_label(shop: Shop, labels, state: str) -> None:
    shop.deploy(release("v1", service("proxy", labels=labels)))
    shop.deploy(release("v2", service("proxy", labels=labels)))

    report_errors(shop, 20, name="proxy")

    assert shop.settle() == state


@pytest.mark.parametrize("returns", [False, True])
def test_errors_while_a_node_is_lost_do_not_count(shop: Shop, returns: bool) -> None:
    shop.deploy(release("v1"))
    shop.deploy(release("v2"))

    node_id = live_tasks(shop.view, shop.get("web"))[0].node_id
    shop.cut_off(node_id, loses_power=True)
    report_errors(shop, 30)
    if returns:
        shop.reconnect(node_id)
    shop.wait(90)

    assert list_results(shop)[1] == ("deployed", "watching")


def test_hotfix_is_not_refused_and_ends_the_period(watched: Shop) -> None:
    watched.wait(70)

    assert watched.deploy(release("v3")) is DeployState.DEPLOYED
    watched.wait(400)

    assert list_results(watched)[1:] == [("deployed", "cancelled"), ("deployed", "passed")]


def test_hotfix_during_the_reading_of_logs_is_not_rolled_back(watched: Shop) -> None:
    watched.leader.tunnels.is_silent = True
    while live_tasks(watched.view, watched.get("worker"))[0].attempt < 2:
        watched.wait(0.5)
    watched.wait(2.5)

    assert watched.deploy(release("v3")) is DeployState.DEPLOYED
    assert list_results(watched)[1] == ("deployed", "cancelled")


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    ("image", "state", "result"), [("v3", "deployed", "v3"), (BROKEN, "rolled_back", "v1")]
)
def test_hotfix_takes_the_place_of_the_automatic_rollback(
    watched: Shop, image: str, state: str, result: str
) -> None:
    while watched.revision.State is DeployState.DEPLOYED:
        watched.wait(1)

    assert watched.plan(release(image)).Errors == []
    assert watched.deploy(release(image)) == state
    assert list_results(watched)[1] == ("superseded", "failed")
    assert watched.images == {"web": [result] * 2, "worker": [f"worker:{result}"]}


def test_unchanged_deploy_keeps_the_period(watched: Shop) -> None:
    assert watched.start(release("v2")).IsUnchanged
    watched.wait(200)

    assert watched.revision.State is DeployState.ROLLED_BACK


def test_manual_rollback_is_not_watched_so_nothing_rolls_forward(watched: Shop) -> None:
    watched.plan_crashes("worker:v1", 30)

    watched.roll_back()
    watched.wait(400)

    assert list_results(watched)[1:] == [("deployed", "cancelled"), ("deployed", None)]


@pytest.mark.slow_cases
@pytest.mark.parametrize("defaults", [*StackDefaults])
def test_stack_goes_back_once_and_a_manual_rollback_stays_there(shop: Shop, defaults) -> None:
    for image in ("v0", "v1", "v2"):
        shop.deploy(release(image), Defaults=defaults)
    report_errors(shop, 100)

    assert list_results(shop)[-1] == ("rolled_back", "failed")
    shop.roll_back()
    assert shop.images["web"] == ["v1", "v1"]


def test_update_by_another_command_cancels_the_period(watched: Shop) -> None:
    web = watched.get("web")
    changed = with_container(web.spec, Image="fix")

    update = update_service(watched.env, web.id, web.meta.version_index, changed)
    (warning,) = watched.call(update).Warnings
    watched.wait(200)

    assert warning.startswith("this update is not watched")
    assert watched.revision.Watch.Reason == "another command updated service shop_web"
    assert (watched.revision.State, watched.images["web"]) == ("deployed", ["fix", "fix"])


def test_removed_service_is_not_brought_back(watched: Shop) -> None:
    watched.call(remove_service(watched.env, "shop_web"))
    watched.wait(200)

    assert (list_results(watched)[1], [*watched.images]) == (("deployed", "cancelled"), ["worker"])


def test_rollback_keeps_later_scaling_and_labels(watched: Shop) -> None:
    web = watched.get("web").spec
    watched.update("web", replace(web, Mode=replicas(3), Labels=web.Labels | {"owner": "ann"}))

    watched.wait(200)

    assert (watched.images["web"], watched.get("web").spec.Labels["owner"]) == (["v1"] * 3, "ann")


@pytest.mark.slow_cases
@pytest.mark.parametrize("defaults", [*StackDefaults])
@pytest.mark.parametrize("rotates", [False, True])
def test_rollback_keeps_the_newest_password(shop: Shop, defaults, rotates: bool) -> None:
    shop.plan_crashes("worker:v2", 60)
    shop.deploy(release("v1", key=b"1"), Defaults=defaults)
    shop.deploy(release("v2", key=b"2"))
    if rotates:
        shop.call(rotate_secret_or_config(shop.env, SECRET, "shop_key", b"3", SYSTEM))

    shop.wait(250)

    (task,) = live_tasks(shop.view, shop.get("worker"))
    assert (shop.revision.State, task.spec.ContainerSpec.Image) == ("rolled_back", "worker:v1")
    assert content_values(shop.view, task.spec) == {"shop_key": 2 + rotates}
    assert shop.secrets[b"%d" % (2 + rotates)]


def test_release_of_only_a_secret_is_reported_and_not_rolled_back(shop: Shop) -> None:
    shop.deploy(release("v1", key=b"1"))
    shop.plan_crashes("worker:v1", 60)
    shop.deploy(release("v1", key=b"2"))

    shop.wait(200)

    assert list_results(shop)[1] == ("deployed", "failed")
    assert "it was not rolled back: the release changed only secrets" in shop.revision.Watch.Reason
    assert list_findings(shop) == [("warning", "release-failed")]


def test_rollback_runs_no_migration(shop: Shop) -> None:
    def with_migration(image: str) -> StackSpec:
        labels = WATCHED | {"skep.depends_on": "migrate:complete"}
        return release(image, service("migrate", image, job(1, 1)), labels=labels)

    shop.deploy(with_migration("v1"))
    shop.deploy(with_migration("v2"))
    runs = {task.id for task in shop.view.tasks.by(service=shop.get("migrate").id)}

    report_errors(shop, 20)

    assert (shop.settle(), shop.images["web"]) == ("rolled_back", ["v1", "v1"])
    assert {task.id for task in shop.view.tasks.by(service=shop.get("migrate").id)} <= runs
    assert "the work of shop_migrate is not undone" in shop.revision.Reason


def test_rollback_restores_pruned_objects_and_removes_new_ones(shop: Shop) -> None:
    old = service("old", mode=ONE, secrets=("shop_key",), networks=("back",))
    shop.deploy(stack(service("web", labels=WATCHED), old, key=b"1"))
    shop.deploy(stack(service("web", "v2", labels=WATCHED), service("new")), Prune=True)
    shop.wait(5)
    assert [*shop.images] == ["new", "web"]

    report_errors(shop, 20)

    assert (shop.settle(), shop.images) == ("rolled_back", {"old": ["v1"], "web": ["v1", "v1"]})
    assert shop.secrets == {b"1": True}


def test_rollback_that_is_refused_in_part_changes_nothing(shop: Shop) -> None:
    port = PortConfig(TargetPort=80, PublishedPort=8080)
    shop.deploy(release("v1", service("api", port=port)))
    second = release("v2", service("api"), service("new"))
    shop.deploy(second, Accept=shop.list_stops(second))
    other = replace(spec(ONE), Name="other", EndpointSpec=service("api", port=port).EndpointSpec)
    shop.call(create_service(shop.env, other))
    before = shop.images

    report_errors(shop, 30)

    assert list_results(shop)[1] == ("deployed", "failed")
    assert "it was not rolled back: service shop_api: port '8080'" in shop.revision.Watch.Reason
    assert {**shop.images, "other": []} == {**before, "other": []}


def test_each_end_of_a_period_is_an_event(shop: Shop) -> None:
    shop.deploy(release("v1"))

    with shop.env.store.watch(WatchFilter(STACK_REVISIONS)) as changes:
        shop.deploy(release("v2"))
        shop.deploy(release("v3"))
        shop.wait(310)
        events = [to_stack_event(event) for batch in iter(changes.poll, []) for event in batch]

    assert [event.Action for event in events if event] == [
        *("deploying", "deployed", "watch_cancelled"),
        *("deploying", "deployed", "watch_passed"),
    ]


@pytest.fixture
def rotating(shop: Shop) -> Shop:
    """Revision 2 is watched, and a rotation has started a canary, which waits at its gate."""
    for image in ("v1", "v2"):
        web = service("web", image, labels=WATCHED | CANARY, secrets=("shop_key",))
        shop.deploy(stack(web, key=b"1"), SkipCanary=True)
    shop.call(rotate_secret_or_config(shop.env, SECRET, "shop_key", b"2", SYSTEM))
    shop.wait(30)
    assert active_rollout(shop.view, shop.get("web").id).state is RolloutState.PAUSED
    return shop


def find_task(shop: Shop, key: int) -> Task:
    tasks = live_tasks(shop.view, shop.get("web"))
    return next(t for t in tasks if content_values(shop.view, t.spec) == {"shop_key": key})


@pytest.mark.parametrize("crashes", [False, True])
def test_release_is_still_watched_during_the_canary_of_a_rotation(rotating: Shop, crashes) -> None:
    if crashes:
        for _ in range(2):
            rotating.crash("web", find_task(rotating, 1).spec)
            rotating.wait(30)
    else:
        report_errors(rotating, 20, task_id=find_task(rotating, 1).id)

    assert (rotating.settle(), rotating.images["web"]) == ("rolled_back", ["v1", "v1"])
    tasks = live_tasks(rotating.view, rotating.get("web"))
    assert [content_values(rotating.view, task.spec) for task in tasks] == [{"shop_key": 2}] * 2


@pytest.mark.parametrize(("aborts", "state"), [(True, "watching"), (False, "failed")])
def test_errors_of_a_rotations_canary_count_unless_it_is_aborted(rotating: Shop, aborts, state):
    started_ns, task_id = rotating.clock.now_ns(), find_task(rotating, 2).id
    report_errors(rotating, 40, task_id=task_id)
    assert rotating.revision.Watch.State == "watching"

    if aborts:
        rotating.control("web", RolloutCommand.ABORT)
    report_errors(rotating, 5 if aborts else 25, started_ns=started_ns, task_id=task_id)
    rotating.wait(30)

    assert rotating.revision.Watch.State == state


def test_rollback_does_not_spread_the_value_of_an_aborted_rotation(rotating: Shop) -> None:
    rotating.control("web", RolloutCommand.ABORT)
    rotating.wait(20)

    report_errors(rotating, 20)

    assert (rotating.settle(), rotating.images["web"]) == ("rolled_back", ["v1", "v1"])
    tasks = live_tasks(rotating.view, rotating.get("web"))
    assert [content_values(rotating.view, task.spec) for task in tasks] == [{"shop_key": 1}] * 2


def test_release_is_still_watched_while_a_failure_pauses_a_rotation(shop: Shop) -> None:
    shop.deploy(release("v1", key=b"1"))
    shop.deploy(release("v2", key=b"1"))
    shop.plan_crashes("worker:v2", 2)

    shop.call(rotate_secret_or_config(shop.env, SECRET, "shop_key", b"2", SYSTEM))
    shop.wait(100)

    assert (shop.settle(), shop.images["worker"]) == ("rolled_back", ["worker:v1"])


@pytest.mark.slow_cases
@pytest.mark.parametrize(
    ("run_s", "error", "before_s", "state"),
    [
        (1000, f"{EXIT_1}: out of memory", 1030, "rolled_back"),  # one crash
        (600, EXIT_1, 1230, "rolled_back"),  # two crashes
        (900, EXIT_1, 3400, "rolled_back"),  # three crashes, the last of them long ago
        (60, EXIT_1, 300, "deployed"),
    ],
)
def test_only_an_ongoing_crash_loop_excuses_the_same_error(shop, run_s, error, before_s, state):
    shop.plan_crashes("worker:v1", run_s, error)
    shop.plan_crashes("worker:v2", 60, error)
    shop.deploy(release("v1"))
    shop.wait(before_s)

    shop.deploy(release("v2"))
    shop.wait(200)

    assert shop.settle() == state


def test_release_whose_requests_hang_neither_passes_nor_rolls_back(shop: Shop) -> None:
    shop.deploy(release("v1"))
    shop.deploy(release("v2"))
    shop.wait(270)

    report_errors(shop, 40, reason=SLOW_RESPONSES)

    assert list_results(shop)[-1] == (DeployState.DEPLOYED, WatchState.CANCELLED)
