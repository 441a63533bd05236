"""Status, rollbacks and drains tell the truth about an image that is in no registry."""

import pytest
from msgspec.structs import replace

from manager.access.core.view import ScopedView
from manager.images.core.findings import check_local_images
from manager.images.core.stranded import check_stranded_images, find_stranded_images
from manager.nodes.operations import remove_node
from manager.orchestrator.drain.operations import drain_node, inspect_drain, plan_drain
from manager.services.revisions import roll_back_to_revision
from manager.services.update import roll_back_service
from manager.stacks.core.refusals import StackRefused
from manager.stacks.manual_rollback import plan_rollback
from manager.state.objects.access import ACCESS_SETTINGS_ID, AccessSettings
from skep.api.access.principal import SYSTEM
from skep.api.errors import Conflict
from skep.api.types.auth.access import AccessPolicy, AccessScope
from skep.api.types.cluster.drain_plans import DrainCopy
from skep.api.types.deploys.stacks import NAMESPACE_LABEL, StackRollbackRequest
from skep.api.types.nodes import DrainRequest, DrainState
from skep.api.types.services import ReplicatedJob, ServiceMode
from skep.api.types.tasks import TaskState
from tests.unit.manager.images.keepers import AMD64, ARM64
from tests.unit.manager.images.world import create, on_node, pin, short_name, update, web
from tests.unit.manager.inventory.world import change_node
from tests.unit.manager.stacks.harness import service, stack

ONE_COPY = f"its image {short_name(1)} is in no registry, and has only one copy: "
GONE = f"{short_name(1)} is in no registry, and no node has it any more"


def start_on_two_nodes(cluster):
    cluster.build("w1", 1)
    create(cluster, on_node(web(), "w2"))


def remove_everywhere(cluster, number):
    for keeper in cluster.keepers.values():
        keeper.error = "no node has it"
        keeper.dangling.clear()
    for node_id in cluster.keepers:
        cluster.remove(node_id, number)
    cluster.wait(1)


def drain(cluster, node_id):
    cluster.call(drain_node(cluster.env, node_id, DrainRequest()))
    cluster.wait(10)
    return inspect_drain(cluster.env, node_id)


def test_finding_suggests_a_command_of_skep(cluster):
    start_on_two_nodes(cluster)
    remove_everywhere(cluster, 1)

    (finding,) = check_local_images(cluster.view, cluster.leader.store.now_ns())

    assert finding.Command == "skep node ls"


def test_image_with_two_copies_has_no_finding(cluster):
    start_on_two_nodes(cluster)
    cluster.wait(700)

    assert cluster.list_findings() == []


def test_failed_copy_is_reported_after_a_minute_with_its_reason(cluster):
    cluster.keepers["w2"].error = cluster.keepers["w3"].error = "no space left on device"
    start_on_two_nodes(cluster)
    assert cluster.list_findings() == []

    cluster.wait(60)

    message = f"{ONE_COPY}the copy failed on host-w2: no space left on device"
    assert cluster.list_findings() == [("warning", "web", message)]
    assert cluster.list_findings(ScopedView(cluster.view.state, ["other"])) == []


def test_slow_copy_is_reported_after_ten_minutes(cluster):
    cluster.keepers["w2"].is_slow = True
    start_on_two_nodes(cluster)
    cluster.wait(500)
    assert cluster.list_findings() == []

    cluster.wait(100)

    assert cluster.list_findings() == [
        ("warning", "web", f"{ONE_COPY}the copy is still not complete")
    ]


def test_cluster_of_one_node_needs_one_copy(cluster):
    cluster.lose("w2", "w3")
    for node_id in ("w2", "w3"):
        cluster.call(remove_node(cluster.env, node_id, force=True))
    cluster.call(cluster.leader.store.update(lambda tx: tx.nodes.remove("m1")))
    cluster.build("w1", 1)

    create(cluster, web())
    cluster.wait(700)

    assert (cluster.list_findings(), cluster.list_keepers(1)) == ([], ["w1"])


def test_lost_platform_is_reported(cluster):
    cluster.build("w1", 1, platforms=(AMD64, ARM64))
    cluster.build("w2", 1, platforms=(AMD64, ARM64))
    cluster.build("w3", 1)
    create(cluster, web())

    for node_id in ("w1", "w2"):
        cluster.keepers[node_id].is_slow = True
        cluster.remove(node_id, 1)
    cluster.build("w2", 1)
    cluster.wait(60)

    ((_, _, message),) = cluster.list_findings()
    assert message.endswith("is incomplete: no node that is up has it for linux/arm64")


def test_image_on_no_node_that_is_up_is_an_error_until_one_returns(cluster):
    start_on_two_nodes(cluster)

    cluster.lose("w1", "w2")

    message = "it is only on host-w1, host-w2, which are down"
    start = f"its image {short_name(1)} is in no registry, and"
    assert cluster.list_findings() == [("error", "web", f"{start} {message}")]
    cluster.bring_back("w1")
    assert (cluster.list_findings(), cluster.list_keepers(1)) == ([], ["w1", "w3"])


def test_removal_of_the_last_holder_is_an_error(cluster):
    start_on_two_nodes(cluster)
    cluster.lose("w1", "w2")

    for node_id in ("w1", "w2"):
        cluster.call(remove_node(cluster.env, node_id, force=True))
        cluster.wait(1)

    assert cluster.list_findings() == [
        ("error", "web", f"its image {GONE} (it was last on host-w2)")
    ]


def test_rollback_of_a_service_to_a_lost_image_is_refused(cluster):
    start_on_two_nodes(cluster)
    cluster.build("w1", 2)
    update(cluster, web(2))
    remove_everywhere(cluster, 1)
    (stored,) = cluster.services

    with pytest.raises(Conflict, match=GONE):
        cluster.call(roll_back_service(cluster.env, "web", stored.meta.version_index))
    with pytest.raises(Conflict, match=GONE):
        cluster.call(roll_back_to_revision(cluster.env, "web", 1, SYSTEM))

    ((level, _, message),) = cluster.list_findings()
    assert (level, message.startswith(f"its rollback image {GONE}")) == ("warning", True)
    assert cluster.services == [stored]


def test_rollback_of_a_stack_to_a_lost_image_is_refused_by_its_plan(cluster):
    for number in (1, 2):
        cluster.build("w1", number)
        cluster.deploy(stack(service("web", pin(number))))
    remove_everywhere(cluster, 1)

    plan = cluster.call(plan_rollback(cluster.env, "shop", StackRollbackRequest()))

    (error,) = plan.Errors
    assert error.startswith(f"service shop_web: the image {GONE}")
    with pytest.raises(StackRefused):
        cluster.roll_back()
    assert cluster.images == {"web": [pin(2)] * 2}


def test_drain_ends_once_another_node_has_the_image(cluster):
    start_on_two_nodes(cluster)
    cluster.keepers["w3"].is_slow = True
    plan = cluster.call(plan_drain(cluster.env, ["w1"], DrainRequest()))

    status = drain(cluster, "w1")

    assert plan.Copies == [DrainCopy(Image=short_name(1), From="host-w1")]
    assert status.State == DrainState.MOVING
    assert [image.Reason for image in status.Images] == ["is being copied to host-w3"]
    cluster.build("w3", 1)
    cluster.wait(1)
    assert inspect_drain(cluster.env, "w1").State == DrainState.COMPLETE
    assert cluster.list_keepers(1) == ["w2", "w3"]


def test_drain_whose_copy_fails_is_forced_at_its_deadline(cluster):
    start_on_two_nodes(cluster)
    cluster.keepers["w3"].error = "no space left on device"

    drain(cluster, "w1")
    cluster.wait(300)

    status = inspect_drain(cluster.env, "w1")
    assert status.State == DrainState.FORCED
    assert status.ForcedTasks == [f"the wait for a copy of {short_name(1)}"]


def test_drain_of_the_last_node_ends_and_names_the_last_copy(cluster):
    for node_id in ("w2", "w3"):
        change_node(cluster, node_id, Availability="drain")
    cluster.build("w1", 1)
    create(cluster, web())
    plan = cluster.call(plan_drain(cluster.env, ["w1"], DrainRequest()))

    cluster.call(drain_node(cluster.env, "w1", DrainRequest(Deadline=0)))
    cluster.wait(10)

    status = inspect_drain(cluster.env, "w1")
    assert f"image {short_name(1)}" in [hazard.Object for hazard in plan.Hazards]
    assert not DrainState(status.State).is_active
    assert "this node has the last copy" in status.Images[0].Reason


def give_stack_to(cluster, scope):
    def store(tx):
        policy = AccessPolicy(Scopes=[AccessScope(Name=scope, Stacks=["shop"])])
        if old := tx.access_settings.get(ACCESS_SETTINGS_ID):
            tx.access_settings.update(replace(old, policy=policy))
        else:
            tx.access_settings.create(AccessSettings(id=ACCESS_SETTINGS_ID, policy=policy))

    cluster.call(cluster.leader.store.update(store))
    cluster.wait(2)


@pytest.mark.parametrize(
    ("namespace", "is_job", "names"),
    [("alpha", False, ["web"]), ("alpha", True, ["web"]), ("", False, [])],
)
def test_image_that_stays_with_the_former_scope_is_an_error(cluster, namespace, is_job, names):
    def list_findings(stack):
        view = ScopedView(cluster.view.state, [stack])
        findings = check_stranded_images(find_stranded_images(view, cluster.tracker.inventory))
        return [(finding.Level, finding.Name) for finding in findings]

    give_stack_to(cluster, "alpha")
    for node_id in cluster.keepers:
        cluster.build(node_id, 1, Namespace=namespace)
    spec = replace(web(), Labels={NAMESPACE_LABEL: "shop"})
    if is_job:
        mode = ServiceMode(ReplicatedJob=ReplicatedJob(MaxConcurrent=1, TotalCompletions=1))
        spec = replace(spec, Mode=mode, Labels=spec.Labels | {"skep.schedule": "* * * * *"})
    create(cluster, spec)
    if is_job:
        cluster.wait(65)
        (task,) = cluster.view.tasks
        cluster.agents[task.node_id]._enter(task.id, TaskState.COMPLETE)
    assert list_findings("shop") == []

    give_stack_to(cluster, "beta")

    assert list_findings("shop") == [("error", name) for name in names]
    assert list_findings("other") == []


@pytest.mark.parametrize("has_run", [True, False])
def test_plan_names_the_former_scope_only_for_an_image_that_the_service_has_run(cluster, has_run):
    for number, scope in enumerate(("alpha", "beta"), 1):
        give_stack_to(cluster, scope)
        for node_id in cluster.keepers:
            cluster.build(node_id, number, Namespace=scope)
        if has_run or scope == "beta":
            cluster.deploy(stack(service("web", pin(number))))

    if has_run:
        plan = cluster.call(plan_rollback(cluster.env, "shop", StackRollbackRequest()))
    else:
        plan = cluster.plan(stack(service("web", pin(1))))

    [warning] = plan.Warnings
    assert ("has stayed with the stack's former scope" in warning) == has_run
