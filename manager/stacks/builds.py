"""Plan a deploy's builds on the leader, which knows the images that the nodes have."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from manager.images.core.inventory import ImageInventory
from manager.images.tracker import ImageTracker
from manager.raft.proposals import NotLeader
from manager.routing.env import ClusterEnv
from manager.stacks.core.builds import plan_builds
from manager.state.queries.node_status import is_live
from manager.state.queries.scopes import get_image_namespace
from skep.api.types.cluster.assignments import Confinement
from skep.api.types.deploys.stack_builds import BuildPlanRequest, PlannedBuild


@dataclass(frozen=True, kw_only=True)
class BuildPlanEnv(ClusterEnv):
    """Extends `ClusterEnv` with the leader's inventory of images."""

    image_tracker: Callable[[], ImageTracker | None] = lambda: None


async def wait_for_inventory(env: BuildPlanEnv) -> ImageInventory:
    """Return the nodes' images, once they have reported to this leader. Errors: NotLeader."""
    tracker = env.image_tracker()
    if tracker is None:
        raise NotLeader
    await tracker.wait_for_reports()
    return tracker.inventory


async def plan_stack_builds(
    env: BuildPlanEnv, stack: str, request: BuildPlanRequest
) -> list[PlannedBuild]:
    """Return the plan of each build. Errors: InvalidArgument, NotLeader."""
    inventory = await wait_for_inventory(env)
    view = await env.store.read_current()
    # An administrator's build is shared; that of a restricted user is in the stack's namespace.
    namespaces = {get_image_namespace(view, stack, confinement) for confinement in Confinement}

    def is_available(repository: str, digest: str) -> bool:
        nodes = (
            view.nodes.get(held.node_id)
            for visible in (None, namespaces)
            for held in inventory.find(repository, digest, visible)
        )
        return any(node is not None and is_live(node) for node in nodes)

    return plan_builds(view, stack, request, is_available)
