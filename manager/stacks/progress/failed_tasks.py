"""List the tasks that have failed during a deploy, and prepare their errors and their output."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import islice
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from manager.dispatcher.core.member_names import get_container_id
from manager.orchestrator.core.failures import died_with_node, get_error, has_exited_since
from manager.orchestrator.core.restart import is_finished
from manager.rollouts.analysis.core.smoke import find_failed_smoke_task
from manager.stacks.core.masking import is_maskable, list_secret_texts, summarize_output
from manager.stacks.core.service_progress import ServiceProgress
from manager.stacks.progress.requests import TrafficProblems
from manager.stacks.rules import read_revision_rules
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.secret import Secret
from manager.state.objects.service import Service
from manager.state.objects.stack import StackRevision
from manager.state.objects.task import Task
from manager.state.queries.node_status import get_node_name
from manager.state.queries.scopes import find_scope
from manager.state.queries.secret_versions import get_original_name
from manager.state.queries.task_groups import select_tasks
from skep.api.reasons.tasks import TaskReason
from skep.api.types.deploys.stacks import DeployState, FailedTask, ServiceState
from skep.api.types.tasks import TaskState
from skep.process.printable import sanitize_line
from skep.process.times import SECOND_NS

MAX_TASKS: Final = 5
"""Maximum number of tasks recorded for a failed deploy, and again for a failed rollback."""

_MAX_TASKS_PER_SERVICE: Final = 2
_MAX_ERRORS: Final = 3
_SLOW_START_NS: Final = 3 * SECOND_NS
_FAILING_SERVICE_STATES: Final = (ServiceState.FAILED, ServiceState.CRASHING)
_FAILED_DEPLOY_STATES: Final = (DeployState.ROLLING_BACK, DeployState.ROLLBACK_FAILED)


def list_failures(
    view: View | Transaction, revision: StackRevision, service: Service
) -> list[Task]:
    """Return the tasks that exited unexpectedly during the deploy, newest first."""
    failures = [
        task
        for task in select_tasks(view, service.id, has_exited_since, revision.meta.created_ns)
        if not died_with_node(task) or (service.job and is_finished(task, task.ended_ns))
    ]
    return sorted(failures, key=lambda task: -task.ended_ns)


def describe_errors(view: View | Transaction, failures: list[Task]) -> tuple[str, ...]:
    """Return one line for each distinct error."""
    by_error = {get_error(task): task for task in reversed(failures)}
    lines = [
        sanitize_line(f"{_describe_task(view, task)}: {error}") for error, task in by_error.items()
    ]
    return tuple(lines[-_MAX_ERRORS:])


def _describe_task(view: View | Transaction, task: Task) -> str:
    """Return a task's name, and its node if a full disk has left it without a container.

    The revision's `failed_tasks` name the node of a task that has a container.
    """
    if TaskReason.DISK_FULL in task.reasons and not get_container_id(task):
        return f"{task.name} on {get_node_name(view, task.node_id)}"
    return task.name


class TaskOutput(Struct, frozen=True):
    """The tail of a task's log and the output of its last failed health check.

    If they could not be read, `problem` gives the reason. `stderr` is the part of `log` that
    was written to the standard error.
    """

    log: bytes = b""
    health: bytes = b""
    problem: str = ""
    stderr: bytes = b""


def is_failure(before: StackRevision, after: StackRevision) -> bool:
    """Return whether a state transition means that the deploy or its rollback has just failed."""
    return after.state is not before.state and after.state in _FAILED_DEPLOY_STATES


def select_failed_tasks(
    view: View, revision: StackRevision, services: Sequence[ServiceProgress]
) -> list[Task]:
    """Return the tasks whose output may explain a failure, starting with the failed services."""
    if not read_revision_rules(view, revision).stores_failed_tasks:
        return []
    unready = [service for service in services if service.state is not ServiceState.READY]
    has_failing_service = any(service.state in _FAILING_SERVICE_STATES for service in unready)
    recorded_names = {task.Name for task in revision.failed_tasks}
    tasks: list[Task] = []
    for progress in sorted(
        unready, key=lambda service: service.state not in _FAILING_SERVICE_STATES
    ):
        if (service := view.services.get(progress.id)) is None:
            continue
        failures = filter(get_container_id, reversed(list_failures(view, revision, service)))
        newest = sorted({get_error(t): t for t in failures}.values(), key=lambda t: -t.ended_ns)
        if not newest and (progress.state in _FAILING_SERVICE_STATES or not has_failing_service):
            newest = _find_stuck_task(view, revision, service.id)
        smoke = find_failed_smoke_task(view, service.id, revision.meta.created_ns)
        if smoke and get_container_id(smoke) and _is_in_scope(view, smoke, service):
            newest.insert(0, smoke)
        unrecorded = [t for t in newest if t.name not in recorded_names and t not in tasks]
        tasks += unrecorded[:_MAX_TASKS_PER_SERVICE]
    return tasks[:MAX_TASKS]


def select_watched_tasks(
    view: View, revision: StackRevision, service_id: str, problems: TrafficProblems
) -> list[Task]:
    """Return the tasks whose output may explain the failure of a service in the watch period."""
    if not service_id:
        return []
    crashed = select_failed_tasks(
        view, revision, [ServiceProgress(service_id, "", ServiceState.FAILED)]
    )
    erring = (view.tasks.get(problem.task_id) for problem in problems.get(service_id, ()))
    tasks = [*(task for task in erring if task and get_container_id(task)), *crashed]
    return [*{task.id: task for task in tasks}.values()][:_MAX_TASKS_PER_SERVICE]


def select_starting_tasks(view: View, names: Iterable[str], now_ns: int) -> dict[str, Task]:
    """Return, by service name, the task that has been starting for longest, if that is slow."""
    slowest = {}
    for service in filter(None, (view.services.find(name=name) for name in names)):
        tasks = select_tasks(view, service.id, _is_starting)
        task = min(tasks, key=lambda task: task.meta.updated_ns, default=None)
        if task is not None and now_ns >= task.meta.updated_ns + _SLOW_START_NS:
            slowest[service.spec.Name] = task
    return dict(islice(slowest.items(), MAX_TASKS))


def _is_starting(task: Task) -> bool:
    is_wanted = task.desired_state <= TaskState.COMPLETE
    return is_wanted and task.status.State is TaskState.STARTING and bool(get_container_id(task))


def _is_in_scope(view: View, task: Task, service: Service) -> bool:
    return find_scope(view, view.services.get(task.service_id)) == find_scope(view, service)


def _find_stuck_task(view: View, revision: StackRevision, service_id: str) -> list[Task]:
    """Return the deploy's newest task that is stuck starting or was stopped, such as a canary."""
    tasks = [
        task
        for task in view.tasks.by(service=service_id)
        if task.meta.created_ns >= revision.meta.created_ns
        and get_container_id(task)
        and task.status.State >= TaskState.STARTING
        and task.status.State is not TaskState.COMPLETE
        and not (
            task.status.State is task.desired_state is TaskState.RUNNING and not task.status.Err
        )
    ]
    return sorted(tasks, key=lambda task: task.meta.created_ns)[-1:]


def describe_failed_task(view: View, task: Task, output: TaskOutput) -> FailedTask:
    """Build the failure record for a task, omitting output that could reveal a secret."""
    node = view.nodes.get(task.node_id)
    record = FailedTask(
        Name=task.name,
        Node=sanitize_line(task.node_id if node is None else node.display_name),
        Error=sanitize_line(task.status.Err),
        Note=sanitize_line(output.problem),
    )
    secrets = _list_secrets(view, task)
    if secrets is None or not all(secret.spec.Data for secret in secrets):
        return _omit_output(
            record, "the managers do not know all of its secrets, and cannot mask them"
        )
    values = {secret.spec.Data for secret in secrets}
    if not is_maskable(values):
        return _omit_output(record, "its secrets are too large to mask")
    texts = list_secret_texts(values)
    return replace(
        record,
        Log=summarize_output(output.log, texts),
        HealthOutput=summarize_output(output.health, texts),
    )


def _omit_output(record: FailedTask, reason: str) -> FailedTask:
    return replace(record, Note=f"its output is not kept: {reason}")


def _list_secrets(view: View, task: Task) -> list[Secret] | None:
    """Return the secret versions that a task may have read, or None if any has been deleted."""
    container = task.spec.ContainerSpec
    ids = {reference.SecretID for reference in container.Secrets} if container else set()
    secrets = [*filter(None, map(view.secrets.get, ids))]
    if len(secrets) < len(ids):
        return None
    if task.reload is None:
        return secrets
    names = set(map(get_original_name, secrets))
    return [secret for secret in view.secrets.scan() if get_original_name(secret) in names]
