"""The property of stateful services."""

from __future__ import annotations

from collections import Counter

from api.types.tasks import TaskState
from manager.claims.core.labels import is_stateful_task
from tests.stateful.cluster import Cluster


def check_slots_stay_with_their_data(cluster: Cluster, data_nodes: dict[str, str]) -> None:
    """Check that a slot runs where it first ran, with one writer; record new slots."""
    writers: Counter[tuple[str, str]] = Counter()
    for node_id, agent in cluster.agents.items():
        for task_id, container in agent.containers.items():
            task = cluster.view.tasks.get(task_id)
            if task is None or not is_stateful_task(task) or container.state != TaskState.RUNNING:
                continue
            slot = f"{task.service_name}.{task.slot}"
            writers[slot, node_id] += 1
            assert writers[slot, node_id] == 1, f"two tasks write to the volume of {slot}"
            # A released slot's old task keeps running until its node is reachable again.
            if task.desired_state is TaskState.RUNNING:
                assert data_nodes.setdefault(slot, node_id) == node_id, f"{slot} left its data"
