"""A rollout says why its new task does not start."""

from msgspec.structs import replace

from manager.monitoring.overview.core.deploys import check_update
from manager.rollouts.operations import inspect_rollout
from skep.api.types.tasks import Placement
from tests.fakes.service_cluster import service_cluster
from tests.unit.manager.rollouts.harness import images, rollout_spec


async def test_canary_that_fits_no_node_is_a_warning_with_the_reason() -> None:
    async with service_cluster() as cluster:
        ref = await cluster.create(rollout_spec("old", strategy="canary"))
        await cluster.settle(lambda: images(cluster, ref) == {"old": 4})
        new, nowhere = rollout_spec("new", strategy="canary"), ["node.labels.disk==ssd"]
        template = replace(new.TaskTemplate, Placement=Placement(Constraints=nowhere))

        await cluster.change(ref, replace(new, TaskTemplate=template))
        await cluster.settle(lambda: any(task.status.Err for task in cluster.store.view().tasks))

        message = inspect_rollout(cluster.cluster.env, ref).Message
        (finding,) = check_update(cluster.store.view(), cluster.service(ref), 0)
        assert ": starting; old tasks keep running: web.1: no suitable node (" in message
        assert (finding.Level, finding.Reason) == ("warning", "update-waiting")
        assert finding.Message == f"rollout at {message}"
