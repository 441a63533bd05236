"""Pull the images of an operation's tasks on its target node, while they still run elsewhere.

The pull tasks are those of a deploy (manager/stacks/steps/images.py), and name their service.
"""

from __future__ import annotations

from manager.data.operations.core.tasks import list_running_tasks
from manager.orchestrator.claims.core.consumers import State
from manager.state.core.transaction import Transaction
from manager.state.objects.meta import derive_id
from manager.state.objects.task import Task
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.node_status import get_node_name
from skep.api.errors import Conflict
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.tasks import TaskSpec, TaskState, TaskStatus
from skep.process.times import to_api_time


def create_pull_tasks(tx: Transaction, operation: VolumeOperation) -> None:
    """Create the missing pull tasks: one for each service that will change its node."""
    for task in list_running_tasks(tx, operation) if operation.target_node_id else ():
        container, pull_for = task.spec.ContainerSpec, f"{operation.id}.{task.service_id}"
        if container is None or task.node_id == operation.target_node_id:
            continue
        if (task_id := derive_id(pull_for)) not in tx.tasks:
            pull = Task(
                id=task_id,
                spec=TaskSpec(ContainerSpec=ContainerSpec(Image=container.Image, Command=["true"])),
                service_name=f"{task.service_name}-pull",
                node_id=operation.target_node_id,
                desired_state=TaskState.READY,
                status=TaskStatus(Timestamp=to_api_time(tx.now_ns), State=TaskState.ASSIGNED),
                pull_for=pull_for,
            )
            tx.tasks.create(pull)


def explain_pulls(state: State, operation: VolumeOperation) -> str:
    """Return which image is still being pulled; "" if none. Errors: Conflict if a pull failed."""
    node_name = get_node_name(state, operation.target_node_id)
    for task in state.tasks.by(pull=operation.id):
        service_name = task.service_name.removesuffix("-pull")
        if task.status.State > TaskState.READY:
            raise Conflict(f"{node_name} cannot get the image of {service_name}: {task.status.Err}")
        if task.status.State < TaskState.READY:
            return f"waits for the image of {service_name} on {node_name}"
    return ""


def remove_pull_tasks(tx: Transaction, operation: VolumeOperation) -> None:
    """Delete an operation's pull tasks."""
    for task in tx.tasks.by(pull=operation.id):
        tx.tasks.remove(task.id)
