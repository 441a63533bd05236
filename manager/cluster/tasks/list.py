"""List and inspect tasks."""

from __future__ import annotations

from msgspec.structs import replace

from api.filters import Filters
from api.types.tasks import Task, TaskState
from manager.cluster.env import ClusterEnv
from manager.cluster.tasks.filters import TaskFilters
from manager.cluster.tasks.refs import resolve_task
from manager.cluster.tasks.render import to_api
from manager.core.objects.task import Task as StoredTask
from manager.gateway.core.serving import list_serving_tasks
from manager.secrets.reload.core.progress import is_reloading


async def list_tasks(
    env: ClusterEnv, filters: Filters, *, only_serving: bool = False
) -> list[Task]:
    """Return the matching tasks; with `only_serving`, only the tasks that receive traffic.

    Errors:  InvalidArgument, NoSuchService, NoSuchNode.
    """
    view = env.store.view()
    tasks = list(TaskFilters(filters, view).tasks())
    if only_serving:
        services = filter(None, map(view.services.get, {task.service_id for task in tasks}))
        serving_ids = {
            task.id for service in services for task in list_serving_tasks(view, service)
        }
        tasks = [task for task in tasks if task.id in serving_ids]
    if filters.get("_up-to-date"):
        # The Docker CLI follows an update by this filter, and must wait for the reloads too.
        tasks = [_as_starting(task) if is_reloading(task) else task for task in tasks]
    return [to_api(task, view, env.redactor) for task in tasks]


def _as_starting(task: StoredTask) -> StoredTask:
    return replace(task, status=replace(task.status, State=TaskState.STARTING))


async def inspect_task(env: ClusterEnv, ref: str) -> Task:
    """Return the task with this id, full name or id prefix. Errors: NoSuchTask, AmbiguousRef."""
    view = env.store.view()
    return to_api(resolve_task(view.tasks, ref), view, env.redactor)
