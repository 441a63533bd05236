"""Compare the secrets and configs in a node's memory and tmpfs with its tasks."""

from __future__ import annotations

from collections.abc import Collection, Iterator

from tests.sim.cluster.machine import Machine


def iter_foreign_files(machine: Machine) -> Iterator[str]:
    """Describe the secrets and configs in memory that no task of the node refers to."""
    if machine.node is not None and machine.task_worker is not None:
        tasks = machine.task_worker._assignments.tasks.values()
        own_ids = {task.ID for task in tasks if task.NodeID == machine.node.node_id}
        yield from _iter_unused(machine, own_ids)


def iter_leftover_files(machine: Machine) -> Iterator[str]:
    """Describe the secrets and configs that no running container needs. At rest there are none."""
    task_ids = {container.task_id for container in machine.engine.list_running()}
    for task_id in sorted(machine.task_files.placed.keys() - task_ids):
        yield f"{machine} keeps the files of the task {task_id}"
    if machine.task_worker is not None:
        yield from _iter_unused(machine, task_ids)


def _iter_unused(machine: Machine, task_ids: Collection[str]) -> Iterator[str]:
    assignments = machine.task_worker._assignments
    unused = {**assignments.secrets, **assignments.configs}
    for task in assignments.tasks.values():
        if task.ID in task_ids and (spec := task.Spec.ContainerSpec):
            for id_ in (*(s.SecretID for s in spec.Secrets), *(c.ConfigID for c in spec.Configs)):
                unused.pop(id_, None)
    return (f"{machine} holds {file.Name} ({file.ID})" for file in unused.values())
