"""Resolve a reference to a container or an exec in Docker's API to a task."""

from __future__ import annotations

import re

from manager.dispatcher.core.member_names import get_container_id
from manager.state.core.query import View
from manager.state.core.tables import container_key, slot_key
from manager.state.objects.task import Task
from skep.api.errors import AmbiguousPrefix, NoSuchContainer, NoSuchExec
from skep.api.ids import get_exec_container_prefix
from skep.api.types.tasks import TaskState

# A shorter prefix would often match by chance, and hide images and services from `docker inspect`.
MIN_PREFIX_CHARACTERS = 6
_SLOT = re.compile(r"[0-9]{1,9}")
_HEX = re.compile(r"[0-9a-f]{1,64}")


def find_task(view: View, ref: str) -> Task | None:
    """Return the task with this name, task id or container id; either id may be a prefix.

    Errors:  AmbiguousPrefix.
    """
    ref = ref.removeprefix("/")
    return _find_by_name(view, ref) if "." in ref else _find_by_id(view, ref)


def require_task(view: View, ref: str) -> Task:
    """Return the task that `find_task` returns. Errors: NoSuchContainer, AmbiguousPrefix."""
    task = find_task(view, ref)
    if task is None:
        raise NoSuchContainer(ref + _suggest_task(view, ref))
    return task


def _suggest_task(view: View, ref: str) -> str:
    """Return a hint for a reference that is the name of a service; else ""."""
    service = view.services.find(name=ref.removeprefix("/"))
    if service is None or service.is_removed:
        return ""
    mode, name = service.spec.Mode, service.spec.Name
    slot_or_node = "1" if mode.Replicated else "0" if mode.ReplicatedJob else "NODE_ID"
    return f": it is a service, so name one of its tasks, as in {name}.{slot_or_node}"


def require_exec_task(view: View, exec_id: str) -> Task:
    """Return the task in whose container an exec runs. Errors: NoSuchExec, AmbiguousPrefix."""
    task = find_task(view, get_exec_container_prefix(exec_id))
    if task is None:
        raise NoSuchExec(exec_id)
    return task


def is_task_reference(task: Task, ref: str) -> bool:
    """Return whether `GET /tasks/{ref}` also finds the task by this reference."""
    return task.id.startswith(ref) or ref == task.name


def _find_by_id(view: View, ref: str) -> Task | None:
    if len(ref) < MIN_PREFIX_CHARACTERS:
        return None
    tasks = view.tasks.find_by_prefix(ref)
    if _HEX.fullmatch(ref):
        candidates = view.tasks.by(container=container_key(ref))
        tasks += [task for task in candidates if get_container_id(task).startswith(ref)]
    if len(tasks) > 1:
        raise AmbiguousPrefix(ref)
    return tasks[0] if tasks else None


def _find_by_name(view: View, name: str) -> Task | None:
    """Resolve `SERVICE.SLOT` or `SERVICE.NODE`, optionally followed by `.` and a task id prefix."""
    service_name, _, rest = name.partition(".")
    slot_or_node, _, id_prefix = rest.partition(".")
    service = view.services.find(name=service_name)
    if service is None:
        return None
    if _SLOT.fullmatch(slot_or_node):
        slot = int(slot_or_node) + (service.job is not None)  # the API numbers a job's slots from 0
        candidates = view.tasks.by(slot=slot_key(service.id, slot))
    else:
        candidates = view.tasks.by(service=service.id, node=slot_or_node)
    tasks = [task for task in candidates if task.id.startswith(id_prefix)]
    if id_prefix and len(tasks) > 1:
        raise AmbiguousPrefix(name)
    return min(tasks, key=_rank, default=None)


def _rank(task: Task) -> tuple[int, int]:
    """Order a slot's tasks: serving, starting, stopping, stopped, and the rest.

    Of two serving tasks the older comes first, so that during a rollout a name resolves to the same
    task until the old version stops. Among the others, the newest comes first.
    """
    state, created_ns = task.status.State, task.meta.created_ns
    should_run = task.desired_state <= TaskState.COMPLETE
    if state is TaskState.RUNNING and should_run:
        return 0, created_ns
    if state is TaskState.STARTING and should_run:
        return 1, -created_ns
    if state is TaskState.RUNNING:
        return 2, -created_ns
    if state > TaskState.RUNNING and get_container_id(task):
        return 3, -created_ns
    return 4, -created_ns
