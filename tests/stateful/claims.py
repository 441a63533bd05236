"""The properties of stateful services, and of the volumes of stacks."""

from __future__ import annotations

from collections import Counter

from manager.orchestrator.claims.core.labels import is_stateful_task
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.tasks import TaskState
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


def check_volumes_stay_on_one_node(cluster: Cluster, volume_nodes: dict[str, str]) -> None:
    """Check that all tasks of stacks find a volume where it first was; record new volumes.

    Volumes are told apart by their names: every node may have a `cache`, several tasks may write
    to `uploads` and `media`, and any other is a database's.
    """
    writers: Counter[tuple[str, str]] = Counter()
    for node_id, agent in cluster.agents.items():
        for task_id, container in agent.containers.items():
            task = cluster.view.tasks.get(task_id)
            is_started = container.state in (TaskState.STARTING, TaskState.RUNNING)
            if not (task and task.slot and is_started and NAMESPACE_LABEL in task.service_labels):
                continue
            for name, is_written in container.volumes.items():
                if name.endswith("cache") or is_stateful_task(task):
                    continue
                # A one-off task, such as a dump, is asked for beside the service's own.
                is_shared = task.one_off is not None or name.endswith(("uploads", "media"))
                writers[name, node_id] += is_written and not is_shared
                assert writers[name, node_id] <= 1, f"two tasks write to {name}"
                if task.desired_state <= TaskState.COMPLETE:
                    home = volume_nodes.setdefault(name, node_id)
                    assert home == node_id, f"{task.name} runs on another copy of {name}"
