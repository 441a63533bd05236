"""A stack's canary and findings use the stack's revision numbers, and not the service's."""

import pytest
from msgspec.structs import replace

from manager.monitoring.overview.core.recent_changes import RecentChanges
from manager.monitoring.overview.core.running_tasks import check_traffic
from manager.monitoring.overview.core.service_reporter import ServiceReporter
from manager.reporting.traffic_verdicts import ERROR_RATE, TrafficProblem
from manager.rollouts.core.machine import RolloutCommand
from manager.rollouts.operations import inspect_rollout
from manager.state.refs import get_cluster
from skep.api.compatibility import CompatibilityLevel
from skep.api.types.monitoring.overview import FindingLevel
from tests.stateful.invariants import image_of, live_tasks
from tests.stateful.specs import with_container
from tests.unit.manager.stacks.harness import CANARY, service, stack

FIX = "revision 3 (0123456-dirty: Fix the search)"


def build_stack(image):
    return stack(service("cache"), service("web", image, labels=CANARY))


def start_canary(shop, level="0.5.0"):
    """Pause at the canary of the stack's third revision, which is the service's second."""
    shop.set_level(CompatibilityLevel(level))
    shop.deploy(stack(service("cache")))
    shop.deploy(build_stack("v1"), Message="Add a search")
    shop.deploy(
        build_stack("v2"), Commit="0123456789" * 4 + "-dirty", Message="Fix the search\n\nWhy"
    )


@pytest.mark.parametrize(
    ("level", "in_rollout", "in_stack"),
    [("0.5.0", FIX, FIX), ("0.4.0", "revision 2", "revision 2 of the service")],
)
def test_canary_has_the_revision_of_its_deploy(shop, level, in_rollout, in_stack):
    start_canary(shop, level)

    assert f"is on {in_rollout}: paused" in inspect_rollout(shop.env, "shop_web").Message
    assert f"is on {in_stack}: paused" in shop.revision.Reason


def test_restored_spec_keeps_its_deploy_and_a_manual_update_has_none(shop):
    start_canary(shop)
    shop.control("web", RolloutCommand.ABORT)
    shop.wait(30)

    shop.update("web", with_container(shop.get("web").spec, Image="v3"))

    status = inspect_rollout(shop.env, "shop_web")
    assert (status.StableRelease.describe(), status.NewRelease) == ("2 (Add a search)", None)
    assert "is on an update outside a deploy:" in status.Message


@pytest.mark.parametrize("image", ["v1", "v2"])
def test_errors_of_the_old_tasks_are_not_blamed_on_the_canary(shop, image):
    start_canary(shop)
    web, now_ns = shop.get("web"), shop.env.store.now_ns()
    task = next(task for task in live_tasks(shop.view, web) if image_of(task.spec) == image)
    problem = TrafficProblem(
        level=FindingLevel.ERROR,
        reason=ERROR_RATE,
        message="errors",
        started_ns=now_ns,
        task_id=task.id,
    )

    (finding,) = check_traffic(
        ServiceReporter(shop.view, web, RecentChanges(shop.view), now_ns), [problem]
    )

    assert (FIX in finding.After) is (image == "v2")
    assert ("revision 2 (Add a search)" in finding.Message) is (image == "v1")


@pytest.mark.parametrize(
    ("images", "age_s", "is_named"),
    [(["v1", "v2"], 0, True), (["v1"], 0, False), (["v1", "v2"], 3600, False)],
)
def test_errors_that_began_with_a_release_name_its_rollback(shop, images, age_s, is_named):
    for image in images:
        shop.deploy(stack(service("web", image)))
    now_ns = shop.env.store.now_ns()
    problem = TrafficProblem(
        level=FindingLevel.ERROR, reason=ERROR_RATE, message="", started_ns=now_ns - age_s * 10**9
    )
    reporter = ServiceReporter(shop.view, shop.get("web"), RecentChanges(shop.view), now_ns)

    (finding,) = check_traffic(reporter, [problem])

    assert ("`skep stack rollback shop` undoes revision 2" in finding.Message) is is_named


def test_rollback_is_not_named_if_it_would_undo_another_commands_change(shop):
    for image in ("v1", "v2"):
        shop.deploy(stack(service("web", image), service("db")))
    started_ns = shop.env.store.now_ns()
    shop.wait(30)
    shop.update("db", service("db", "v3"))
    problem = TrafficProblem(
        level=FindingLevel.ERROR, reason=ERROR_RATE, message="", started_ns=started_ns
    )
    now_ns = shop.env.store.now_ns()
    reporter = ServiceReporter(shop.view, shop.get("web"), RecentChanges(shop.view), now_ns)

    (finding,) = check_traffic(reporter, [problem])

    assert "rollback" not in finding.Message


def test_rollback_is_not_named_for_errors_that_returned_long_after_the_release(shop):
    for image in ("v1", "v2"):
        shop.deploy(stack(service("web", image)))
    started_ns = shop.env.store.now_ns()
    shop.wait(300)
    now_ns = shop.env.store.now_ns()
    problem = TrafficProblem(
        level=FindingLevel.ERROR,
        reason=ERROR_RATE,
        message="",
        started_ns=started_ns,
        relapsed_ns=now_ns,
    )
    reporter = ServiceReporter(shop.view, shop.get("web"), RecentChanges(shop.view), now_ns)

    (finding,) = check_traffic(reporter, [problem])

    assert "rollback" not in finding.Message


def test_errors_after_a_restore_of_the_cluster_are_not_blamed_on_a_release(shop):
    for image in ("v1", "v2"):
        shop.deploy(stack(service("web", image)))
    shop.wait(400)

    def restore(tx):
        tx.clusters.update(replace(get_cluster(tx.clusters), backups_paused_ns=tx.now_ns))

    shop.call(shop.env.store.update(restore))
    shop.wait(5)
    now_ns = shop.env.store.now_ns()
    problem = TrafficProblem(
        level=FindingLevel.ERROR, reason=ERROR_RATE, message="errors", started_ns=now_ns
    )
    reporter = ServiceReporter(shop.view, shop.get("web"), RecentChanges(shop.view), now_ns)

    (finding,) = check_traffic(reporter, [problem])

    assert (finding.Message, finding.After) == ("errors", "the restore of the cluster, 5 s earlier")
