"""List and inspect tasks."""

from __future__ import annotations

from api.filters import Filters
from api.types.tasks import Task
from manager.cluster.env import ClusterEnv
from manager.cluster.tasks.filters import TaskFilters
from manager.cluster.tasks.refs import resolve_task
from manager.cluster.tasks.render import to_api
from manager.gateway.core.serving import list_serving_tasks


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
    return [to_api(task, view) for task in tasks]


async def inspect_task(env: ClusterEnv, ref: str) -> Task:
    """Return the task with this id, full name or id prefix. Errors: NoSuchTask, AmbiguousRef."""
    view = env.store.view()
    return to_api(resolve_task(view.tasks, ref), view)
