"""A finding names the change that came just before its problem."""

import pytest
from msgspec.structs import replace

from manager.access.core.view import ScopedView
from manager.monitoring.overview.core.recent_changes import RecentChanges
from manager.reporting.traffic_verdicts import ERROR_RATE, TrafficProblem
from manager.state.objects.claim import Claim
from manager.state.objects.node import NodeDrain
from manager.state.objects.secret import Secret, VersionRecord
from manager.state.objects.service import Revision
from manager.state.objects.stack import StackRevision
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.node_status import mark_down, mark_unreachable
from skep.api.types.container_spec import ContainerSpec, SecretReference
from skep.api.types.deploys.stacks import DeployState
from skep.api.types.monitoring.overview import FindingLevel
from skep.api.types.secrets import SecretSpec
from skep.api.types.services import ReplicatedService, ServiceMode, UpdateStatus
from skep.api.types.tasks import NODE_RESTARTED, TaskSpec, TaskState, TaskStatus
from skep.process.times import SECOND_NS, to_api_time
from tests.fakes.small_cluster import worker_node

SECRET = Secret(id="s", spec=SecretSpec(Name="password", Data=b"hunter22"), owner="shop")
WEB = TaskSpec(ContainerSpec=ContainerSpec(Secrets=[SecretReference(SecretID="s")]))


@pytest.fixture(autouse=True)
async def _deploy(shop):
    await shop.put(SECRET)
    await shop.add_service("web", WEB)
    await shop.add_service("db")
    await depend_on(shop, "db")
    shop.wait(7200)


async def depend_on(shop, name):
    web = shop.view.services.require("web")
    labels = web.spec.Labels | {"skep.depends_on": name}
    await shop.put(replace(web, spec=replace(web.spec, Labels=labels)))


def describe(shop, after_s=12, view=None):
    started_ns = shop.cluster.now_ns + after_s * SECOND_NS
    web = shop.view.services.require("web")
    return RecentChanges(view or shop.view).explain(web, started_ns).text


async def update(shop, name):
    await shop.put(Revision(id=f"{name}.2", service_id=name, number=2))


async def rotate(shop):
    records = [VersionRecord(number=2, created_ns=shop.cluster.now_ns)]
    await shop.put(replace(SECRET, records=records))


async def test_update_counts_only_shortly_before_the_problem(shop):
    await update(shop, "web")

    assert describe(shop) == "the update of service web (revision 2), 12 s earlier"
    assert (describe(shop, -10), describe(shop, 1000)) == ("", "")


async def test_deploy_names_the_services_that_it_updated(shop):
    deploy = await shop.put(StackRevision(id="shop.7", stack="shop", number=7))
    shop.wait(5)
    await update(shop, "db")
    await shop.put(replace(deploy, state=DeployState.DEPLOYED))
    assert describe(shop) == "the deploy of stack shop (revision 7), which updated db, 12 s earlier"

    shop.wait(60)
    await update(shop, "web")

    assert describe(shop) == "the update of service web (revision 2), 12 s earlier"


async def test_stop_for_a_move_is_named_rather_than_the_last_update(shop):
    await update(shop, "web")
    shop.wait(60)
    now_ns = shop.cluster.now_ns
    await shop.put(VolumeOperation(id="m", owner="shop", volumes=["rows"], stopped_ns=now_ns))

    assert describe(shop) == "the stop for the move of rows, 12 s earlier"


async def test_rotation_is_named_rather_than_the_update_that_it_causes(shop):
    await rotate(shop)
    await update(shop, "web")

    assert describe(shop) == "the rotation of secret password (version 2), 12 s earlier"


async def test_secret_that_the_reader_may_not_list_is_not_named(shop):
    await rotate(shop)

    assert describe(shop, view=ScopedView(shop.view.state, {"shop"}, (), {"secret": ()})) == ""


@pytest.mark.parametrize("fields", [{}, {"stack": "blog"}, {"owner": "blog"}])
async def test_service_that_it_does_not_need_is_not_named(shop, fields):
    await shop.add_service("other", **fields)
    await update(shop, "other")

    assert describe(shop) == ""


async def test_dependency_of_another_owner_is_not_named(shop):
    await shop.add_service("other", owner="blog")
    await depend_on(shop, "other")
    await update(shop, "other")

    assert describe(shop) == ""


async def test_rotation_counts_only_until_its_tasks_have_worked_for_a_minute(shop):
    await rotate(shop)
    web = shop.view.services.require("web")
    status = UpdateStatus(StartedAt=to_api_time(shop.cluster.now_ns))
    await shop.put(replace(web, update_status=status))
    shop.wait(300)
    assert describe(shop, 0) == "the rotation of secret password (version 2), 5 min earlier"

    status = replace(status, CompletedAt=to_api_time(shop.cluster.now_ns))
    await shop.put(replace(web, update_status=status))

    assert describe(shop, 30) == "the rotation of secret password (version 2), 5 min earlier"
    assert describe(shop, 180) == ""


async def test_update_after_a_problem_does_not_prolong_an_earlier_rotation(shop):
    await rotate(shop)
    shop.wait(300)
    status = UpdateStatus(StartedAt=to_api_time(shop.cluster.now_ns))

    await shop.put(replace(shop.view.services.require("web"), update_status=status))

    assert describe(shop, -60) == ""


async def test_stopped_database_is_named(shop):
    db = shop.view.services.require("db")
    stopped = replace(db.spec, Mode=ServiceMode(Replicated=ReplicatedService(0)))
    await shop.put(replace(db, spec=stopped, previous_spec=db.spec))

    assert describe(shop) == "the scaling of service db to 0 replicas, 12 s earlier"


async def test_crash_of_the_database_is_named_but_not_the_services_own(shop):
    await shop.crash(shop.view.tasks.require("t2"))
    shop.wait(1)
    await shop.crash(shop.view.tasks.require("t1"))

    assert describe(shop) == "a crash of service db, 13 s earlier"


async def test_loss_of_a_node_is_named_although_it_is_noticed_later(shop):
    await shop.put(mark_down(shop.view.nodes.require("w1")))

    assert (
        describe(shop, -12) == "the loss of node host-w1, which ran web.1, at about the same time"
    )


async def test_drain_counts_only_for_a_node_that_ran_a_task(shop):
    drain = NodeDrain(started_ns=shop.cluster.now_ns)
    await shop.put(replace(shop.view.nodes.require("m1"), drain=drain))
    assert describe(shop) == ""

    await shop.put(replace(shop.view.nodes.require("w1"), drain=drain))

    assert describe(shop) == "the drain of node host-w1, which ran web.1, 12 s earlier"


async def test_restart_of_a_node_is_named(shop):
    await shop.crash(shop.view.tasks.require("t2"), f"task: {NODE_RESTARTED}")

    assert describe(shop) == "the restart of node host-w1, which ran db.1, 12 s earlier"


async def test_crash_loop_is_dated_by_its_first_crash(shop):
    await rotate(shop)
    task = shop.view.tasks.require("t1")
    for run_s in (45, *[120] * 8):
        shop.wait(run_s)
        task = await shop.crash(task)
    shop.wait(1)
    await shop.end(task, "exit (1)")

    assert {finding.After for finding in shop.list_problems()} == {
        "the rotation of secret password (version 2), 45 s earlier"
    }


async def test_deploy_that_was_rolled_back_before_the_problem_is_named_as_a_rollback(shop):
    deploy = await shop.put(StackRevision(id="shop.7", stack="shop", number=7))
    await update(shop, "db")
    ended = replace(deploy, state=DeployState.ROLLED_BACK, progress_ns=shop.cluster.now_ns)
    await shop.put(ended)

    assert describe(shop) == "the rollback of stack shop from revision 7, 12 s earlier"


async def lose_database(shop, task_id="t2", **replacement):
    """Lose a node that runs only the database. By default, the replacement finds no node."""
    await shop.put(mark_down(worker_node(2)))
    task = shop.view.tasks.require(task_id)
    await shop.put(replace(task, node_id="w2", desired_state=TaskState.SHUTDOWN))
    pending = TaskStatus(State=TaskState.PENDING, Err="no suitable node")
    fields = replacement or {"node_id": "", "running_ns": 0, "status": pending}
    await shop.start(shop.view.services.require("db"), attempt=task.attempt, **fields)


LOSS = "the loss of node host-w2, which ran db.1"


async def test_lost_node_counts_only_until_the_replacement_has_worked_for_a_minute(shop):
    await lose_database(shop, node_id="w1")

    assert (describe(shop), describe(shop, 180)) == (f"{LOSS}, 12 s earlier", "")


async def test_lost_node_does_not_explain_later_problems_while_another_replica_serves(shop):
    await shop.start(shop.view.services.require("db"), slot=2)
    await lose_database(shop)

    assert (describe(shop), describe(shop, 180)) == (f"{LOSS}, 12 s earlier", "")


async def test_lost_node_of_a_service_that_it_does_not_need_is_not_named(shop):
    await depend_on(shop, "")
    await lose_database(shop)

    assert describe(shop) == ""


async def test_rotation_does_not_explain_a_wait_for_data(shop):
    await rotate(shop)
    waiting = TaskStatus(State=TaskState.PENDING, Err="waits for the volume rows on host-w2")

    await shop.put(replace(shop.view.tasks.require("t1"), status=waiting))

    assert describe(shop) == ""


async def test_removed_home_explains_its_stack_better_than_an_update(shop):
    await update(shop, "web")
    shop.wait(60)
    await shop.put(Claim(id="c", node_id="gone", hostname="old", service_name="db", owner="shop"))
    waiting = TaskStatus(State=TaskState.PENDING, Err="waits for the volume rows on old")

    await shop.start(shop.view.services.require("db"), node_id="", running_ns=0, status=waiting)

    assert describe(shop) == "the removal of node old, which had the data of db, 12 s earlier"


async def test_lost_home_explains_a_database_that_had_stopped_before(shop):
    await update(shop, "web")
    shop.wait(120)
    await shop.end(shop.view.tasks.require("t2"), "")
    shop.wait(20)
    waiting = TaskStatus(State=TaskState.PENDING, Err="waits for the volume rows on host-w2")

    await lose_database(shop, node_id="", running_ns=0, status=waiting)

    assert describe(shop, -20) == f"{LOSS}, at about the same time"


@pytest.mark.parametrize("is_replaced", [True, False])
async def test_loss_of_a_task_is_not_dated_by_an_earlier_crash(shop, is_replaced):
    await update(shop, "db")
    shop.wait(25)
    task = await shop.crash(shop.view.tasks.require("t2"))
    shop.wait(180)
    if is_replaced:
        await lose_database(shop, task.id)
    else:
        await shop.put(mark_down(worker_node(2)))
        await shop.put(replace(task, node_id="w2"))

    (finding,) = shop.list_problems()

    assert finding.After == f"{LOSS}, at about the same time"
    assert finding.Since == to_api_time(shop.cluster.now_ns)


@pytest.mark.parametrize("early_exits", [0, 3])
async def test_crashes_are_not_dated_by_a_crash_before_a_healthy_run(shop, early_exits):
    task = await shop.crash(shop.view.tasks.require("t1"))
    shop.wait(180)
    await rotate(shop)
    shop.wait(5)
    for _ in range(early_exits):
        task = await shop.crash(task)
    await shop.end(task, "exit (1)")

    assert {finding.After for finding in shop.list_problems()} == {
        "the rotation of secret password (version 2), 5 s earlier"
    }


async def test_failing_requests_are_dated_by_their_relapse(shop):
    started_ns = shop.cluster.now_ns
    shop.wait(100)
    await rotate(shop)
    shop.wait(5)
    errors = TrafficProblem(
        reason=ERROR_RATE,
        level=FindingLevel.ERROR,
        message="x",
        started_ns=started_ns,
        relapsed_ns=shop.cluster.now_ns,
    )

    (finding,) = shop.list_problems(traffic_problems={"web": [errors]})

    assert finding.After == "the rotation of secret password (version 2), 5 s earlier"


@pytest.mark.parametrize(
    ("after_s", "when"),
    [(-120, "though the problem began 2 min before that"), (600, "10 min earlier")],
)
async def test_node_that_still_holds_a_task_wins_over_an_older_change(shop, after_s, when):
    await rotate(shop)
    shop.wait(180)
    await lose_database(shop)

    assert describe(shop, after_s) == f"{LOSS}, {when}"


async def test_later_loss_of_a_node_whose_task_was_replaced_hides_no_change(shop):
    await rotate(shop)
    shop.wait(180)
    await lose_database(shop, node_id="w1")

    assert describe(shop, -120) == "the rotation of secret password (version 2), 60 s earlier"


async def test_change_after_the_loss_of_a_node_is_named(shop):
    await lose_database(shop)
    shop.wait(60)
    await rotate(shop)

    assert describe(shop) == "the rotation of secret password (version 2), 12 s earlier"


@pytest.mark.parametrize("mark", [mark_down, mark_unreachable])
async def test_loss_is_dated_by_the_time_at_which_the_node_went_offline(shop, mark):
    node = replace(mark(shop.view.nodes.require("w1")), offline_since_ns=shop.cluster.now_ns)
    shop.wait(8)
    await shop.put(node)

    assert describe(shop) == "the loss of node host-w1, which ran web.1, 20 s earlier"
