"""Create, start, renew and remove one-off tasks, and run jobs on demand."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from msgspec.structs import replace

from manager.orchestrator.core.new_task import with_wire_version
from manager.routing.env import ClusterEnv
from manager.runs.core.job import describe_run, require_run, start_run
from manager.runs.core.one_off import build_one_off, check_node, check_request, describe_task
from manager.runs.core.placement import choose_location
from manager.state.core.query import Rows
from manager.state.core.transaction import Transaction
from manager.state.objects.task import Task
from manager.state.refs import resolve_service, resolve_task
from skep.api.errors import Conflict, InvalidArgument, Unavailable
from skep.api.ids import new_object_id
from skep.api.types.cluster.runs import JobRunResponse, JobRunStatus, OneOffRequest, RunTask
from skep.api.types.tasks import TaskState


@dataclass(frozen=True, kw_only=True)
class RunsEnv(ClusterEnv):
    """Extends `ClusterEnv` with lease renewal for one-off tasks, which only the leader provides."""

    renew_one_off: Callable[[], Callable[[str], None] | None] = lambda: None


async def create_one_off(env: RunsEnv, ref: str, request: OneOffRequest) -> RunTask:
    """Create a one-off task. Its node creates the container, but does not start it yet.

    Errors:  NoSuchService, InvalidArgument, PermissionDenied; Conflict if the data is unreachable.
    """
    check_request(request)
    task_id = new_object_id()

    def change(tx: Transaction) -> Task:
        service = resolve_service(tx.services, ref)
        if service.spec.TaskTemplate.ContainerSpec is None:
            raise InvalidArgument(f"service {service.spec.Name} runs no containers")
        location = choose_location(tx, service, request.Slot)
        task = build_one_off(service, request, location, task_id, tx.now_ns)
        return tx.tasks.create(with_wire_version(tx, task))

    task = await env.store.update(change)
    return describe_task(env.store.view(), task)


async def start_one_off(env: RunsEnv, ref: str) -> None:
    """Start a one-off task; idempotent. Errors: NoSuchTask, Conflict."""

    def change(tx: Transaction) -> None:
        task = _resolve_one_off(tx.tasks, ref)
        if task.desired_state > TaskState.COMPLETE:
            reason = (task.one_off and task.one_off.stop_reason) or "its client has gone"
            raise Conflict(f"{task.name} was stopped: {reason}")
        if (node := tx.nodes.get(task.node_id)) is not None:
            check_node(task, node)
        tx.tasks.update(replace(task, desired_state=TaskState.COMPLETE))

    await env.store.update(change)


async def renew_one_off(env: RunsEnv, ref: str) -> RunTask:
    """Extend a one-off task's lease, and return its state. Errors: NoSuchTask, Unavailable."""
    view = await env.store.read_current()
    task = _resolve_one_off(view.tasks, ref)
    if (renew := env.renew_one_off()) is None:
        raise Unavailable("this manager is no longer the leader")
    renew(task.id)
    return describe_task(view, task)


async def remove_one_off(env: RunsEnv, ref: str) -> None:
    """Mark a one-off task to be stopped and deleted. Errors: NoSuchTask, InvalidArgument."""

    def change(tx: Transaction) -> None:
        tx.tasks.update(replace(_resolve_one_off(tx.tasks, ref), desired_state=TaskState.REMOVE))

    await env.store.update(change)


def _resolve_one_off(rows: Rows[Task], ref: str) -> Task:
    task = resolve_task(rows, ref)
    if task.one_off is None:
        raise InvalidArgument(f"{task.name} is not a one-off task")
    return task


async def run_job(env: RunsEnv, ref: str) -> JobRunResponse:
    """Start a run of a job now. Errors: NoSuchService, InvalidArgument, Conflict."""

    def change(tx: Transaction) -> JobRunResponse:
        service = resolve_service(tx.services, ref)
        started = start_run(tx, service)
        if started is None:
            return JobRunResponse(MustWait=True)
        tx.services.update(started)
        return JobRunResponse(Iteration=require_run(started).iteration)

    return await env.store.update(change)


def inspect_job_run(env: RunsEnv, ref: str, iteration: int | None) -> JobRunStatus:
    """Return the status of a job run (default: current). Errors: NoSuchService, InvalidArgument."""
    view = env.store.view()
    return describe_run(view, resolve_service(view.services, ref), iteration, env.store.now_ns())
