"""Revalidate scheduling decisions in the transaction that commits them."""

from __future__ import annotations

from collections.abc import Callable

from manager.scheduler.core.node_info import NodeInfo
from manager.scheduler.core.pipeline import FilterPipeline
from manager.scheduler.core.requirements import ServiceVersion, build_requirements
from manager.state.objects.node import Node
from manager.state.objects.task import Task
from skep.api.types.tasks import TaskState


class DecisionValidator:
    """Revalidates the decisions of one transaction.

    The result is cached for each pair of spec version and node.
    """

    def __init__(self, get_node: Callable[[str], Node | None] = lambda _: None) -> None:
        """`get_node` returns the node object on which the scheduler based its decisions."""
        self._get_node = get_node
        self._pipelines: dict[ServiceVersion, FilterPipeline] = {}
        self._fits: dict[tuple[ServiceVersion, str], bool] = {}

    def is_still_valid(self, task: Task | None, node: Node | None) -> bool:
        """Return whether a task still waits for a node, and the chosen node still suits it.

        Other tasks cannot have taken the resources: only the scheduler places tasks.
        """
        if task is None or node is None:
            return False
        if task.status.State is not TaskState.PENDING or task.desired_state > TaskState.COMPLETE:
            return False
        if self._get_node(node.id) is node:
            return True
        version = (task.service_id or task.id, task.spec_version)
        key = (version, node.id)
        fits = self._fits.get(key)
        if fits is None:
            fits = self._fits[key] = bool(
                self._get_pipeline(version, task).filter_static([NodeInfo(node, 0)])
            )
        return fits

    def _get_pipeline(self, version: ServiceVersion, task: Task) -> FilterPipeline:
        pipeline = self._pipelines.get(version)
        if pipeline is None:
            pipeline = self._pipelines[version] = FilterPipeline(build_requirements(task))
        return pipeline
