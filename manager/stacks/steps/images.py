"""Pre-pull a deploy's new images on the nodes, using tasks that are never started.

A *pull task* has only an image, and belongs to no service. The node, regardless of its version,
pulls a missing image and reports READY, or REJECTED on failure. Pull tasks are hidden from clients.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from msgspec.structs import replace

from manager.orchestrator.claims.core.consumers import State
from manager.stacks.core.changeset import Changeset
from manager.stacks.core.scheduling_dry_run import list_likely_nodes
from manager.stacks.core.service_progress import ServiceProgress
from manager.stacks.steps.kind import StepKind
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.owners import get_owner
from manager.state.objects.service import Service
from manager.state.objects.stack import DeployStep, ImagePull, StackRevision, StackSnapshot
from manager.state.objects.task import Task
from manager.state.queries.node_status import has_disk_fault, may_keep_tasks
from manager.state.queries.stacks import find_latest
from manager.trust.core.checks import get_image
from skep.api.ids import new_object_id
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.deploys.stacks import NAMESPACE_LABEL, DeployPhase, ServiceState
from skep.api.types.tasks import TaskSpec, TaskState, TaskStatus
from skep.process.printable import sanitize_line
from skep.process.times import SECOND_NS, to_api_time

SLOW_NODE_NS: Final = 30 * SECOND_NS
"""How long a deploy waits for the other nodes after the first node has pulled an image."""

_MAX_LISTED_NODES: Final = 3
_MAX_TASKS: Final = 750
"""Maximum number of pull tasks per deploy, since they are all written in one log entry."""


def _plan_step(changeset: Changeset, baseline: StackSnapshot) -> list[DeployStep]:
    if not changeset.rules.pulls_images_first:
        return []
    old_images = {name: get_image(saved.spec) for name, saved in baseline.services.items()}
    changed = changeset.list_changed_services()
    new = [s for s in changed if get_image(s.spec) != old_images.get(s.spec.Name)]
    pulls = _plan_pulls(changeset.tx, new)
    step = DeployStep(DeployPhase.IMAGES, [pull.service for pull in pulls], pulls=pulls)
    return [step] if pulls else []


def _plan_pulls(tx: Transaction, services: Sequence[Service]) -> list[ImagePull]:
    """Return the pulls for `services`, whose specs must already have the new images."""
    pulls = []
    for service in services:
        container = service.spec.TaskTemplate.ContainerSpec
        node_ids, needs_all = list_likely_nodes(tx, service)
        if container is not None and node_ids:
            pull = ImagePull(
                service=service.spec.Name,
                image=container.Image,
                registry_auth=service.registry_auth,
                owner=get_owner(service),
                confinement=service.confinement,
                node_ids=node_ids[: _MAX_TASKS // len(services)],
                needs_all=needs_all,
            )
            pulls.append(pull)
    return pulls


def _create_pull_tasks(tx: Transaction, revision: StackRevision) -> StackRevision:
    """Create the tasks of a revision's pulls. Services with the same image share them."""
    created = set()
    status = TaskStatus(Timestamp=to_api_time(tx.now_ns), State=TaskState.ASSIGNED)
    for pull, name in _with_task_names(revision.pulls):
        spec = TaskSpec(ContainerSpec=ContainerSpec(Image=pull.image, Command=["true"]))
        for node_id in pull.node_ids:
            if (name, node_id) not in created and node_id in tx.nodes:
                created.add((name, node_id))
                task = Task(
                    id=new_object_id(),
                    spec=spec,
                    service_name=name,
                    service_labels={NAMESPACE_LABEL: revision.stack},
                    node_id=node_id,
                    desired_state=TaskState.READY,
                    status=status,
                    pull_for=revision.id,
                )
                tx.tasks.create(task)
    return revision


def _list_leftover_tasks(view: View | Transaction, stack: str) -> list[Task]:
    """Return a stack's pull tasks that no deploy waits for."""
    if stack in view.volume_operations:  # its pull tasks share the index
        return []
    latest = find_latest(view, stack)
    pulling_id = latest.id if latest is not None and latest.pulls else ""
    return [task for task in view.tasks.by(pull=stack) if not _is_awaited(view, task, pulling_id)]


def _remove_leftover_tasks(tx: Transaction, stack: str) -> None:
    """Delete the pull tasks that no deploy waits for. A pull in progress continues on its node."""
    for task in _list_leftover_tasks(tx, stack):
        tx.tasks.remove(task.id)


def _assess(
    state: State, revision: StackRevision, services: list[ServiceProgress], now_ns: int
) -> list[ServiceProgress]:
    """Show each unfinished pull as the state of its service, if that only waits for its step."""
    pulls = _assess_pulls(state, revision, now_ns) if revision.pulls else {}
    return [
        replace(service, state=pull[0], message=sanitize_line(pull[1]), wake_ns=pull[2])
        if service.state is ServiceState.WAITING and (pull := pulls.get(service.name))
        else service
        for service in services
    ]


def _assess_pulls(
    view: View | Transaction, revision: StackRevision, now_ns: int
) -> dict[str, tuple[ServiceState, str, int]]:
    """Return the state, message and wake time of each service whose image is not pulled yet."""
    tasks = {
        (task.service_name, task.node_id): task
        for task in view.tasks.by(pull=revision.stack)
        if _is_awaited(view, task, revision.id)
    }
    slow_node_timeout_ns = min(SLOW_NODE_NS, revision.deadline_ns // 2)
    states = {}
    for pull, name in _with_task_names(revision.pulls):
        pull_tasks = [tasks[name, node_id] for node_id in pull.node_ids if (name, node_id) in tasks]
        pulled = [task for task in pull_tasks if task.status.State is TaskState.READY]
        refused = [task for task in pull_tasks if task.status.State is TaskState.REJECTED]
        pulling = [task for task in pull_tasks if task.status.State < TaskState.READY]
        due_ns = min((task.meta.updated_ns + slow_node_timeout_ns for task in pulled), default=0)
        # Fail only if every node needs the image or none can get it: a locally built or loaded
        # image may exist on only some nodes, and the tasks end up on those nodes.
        if refused and (pull.needs_all or not (pulled or pulling)):
            cause = f"{_format_node_names(view, refused)}: {refused[0].status.Err}"
            states[pull.service] = ServiceState.FAILED, f"cannot pull its image on {cause}", 0
        elif pulling and not 0 < due_ns <= now_ns:
            message = f"its image is being pulled on {_format_node_names(view, pulling)}"
            states[pull.service] = ServiceState.STARTING, message, due_ns
    return states


def _is_awaited(view: View | Transaction, task: Task, revision_id: str) -> bool:
    """Return whether a pull task belongs to this revision, and its node can still pull."""
    node = view.nodes.get(task.node_id)
    if node is not None and has_disk_fault(node) and task.status.State < TaskState.READY:
        return False
    return task.pull_for == revision_id and may_keep_tasks(node)


def _with_task_names(pulls: Iterable[ImagePull]) -> Iterator[tuple[ImagePull, str]]:
    """Yield each pull with its task name. Equivalent pulls share the name of the first."""
    names: dict[ImagePull, str] = {}
    for pull in pulls:
        key = replace(pull, service="", node_ids=(), needs_all=False)
        yield pull, names.setdefault(key, pull.task_name)


def _format_node_names(view: View | Transaction, tasks: Sequence[Task]) -> str:
    names = sorted(view.nodes.require(task.node_id).display_name for task in tasks)
    more = f" and {len(names) - _MAX_LISTED_NODES} more" if len(names) > _MAX_LISTED_NODES else ""
    return ", ".join(names[:_MAX_LISTED_NODES]) + more


STEP: Final = StepKind(
    plan=_plan_step,
    begin=_create_pull_tasks,
    assess=_assess,
    has_work=lambda state, stack: bool(_list_leftover_tasks(state, stack)),
    do_work=_remove_leftover_tasks,
)
