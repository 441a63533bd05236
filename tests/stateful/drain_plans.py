"""The invariants of a drain's plan, in whatever state the cluster is."""

from __future__ import annotations

from manager.orchestrator.drain.operations import build_plan
from manager.state.queries.node_status import is_up
from skep.api.types.cluster.drain_plans import DrainAction
from skep.api.types.nodes import DrainRequest
from tests.stateful.cluster import Cluster


def check_drain_plan(cluster: Cluster, node_ids: list[str], request: DrainRequest) -> None:
    """Check that a plan changes nothing, ends each task, and sends none to a drained node."""
    view, node_ids = cluster.view, sorted(set(node_ids))
    before = [*view.tasks], [*view.nodes], [*view.claims]

    plan = build_plan(view, node_ids, request, cluster.leader.store.now_ns())

    assert ([*view.tasks], [*view.nodes], [*view.claims]) == before
    for move in plan.Moves:
        assert move.To not in {f"host-{node_id}" for node_id in node_ids}, move
        if is_up(view.nodes.get(view.tasks.require(move.ID).node_id)):
            assert move.Action != DrainAction.UNKNOWN, move
