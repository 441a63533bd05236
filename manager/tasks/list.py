"""List and inspect tasks."""

from __future__ import annotations

from functools import cache

from msgspec.structs import replace

from manager.gateway.core.traefik_provider import list_serving_tasks
from manager.orchestrator.core.reload_progress import is_reloading
from manager.routing.env import ClusterEnv
from manager.state.objects.task import Task as StoredTask
from manager.state.refs import resolve_task
from manager.tasks.filters import TaskFilters
from manager.tasks.render import to_api
from skep.api.filters import Filters
from skep.api.paging import WHOLE_LIST, Page, PageRequest
from skep.api.types.tasks import Task, TaskState


async def list_tasks(
    env: ClusterEnv,
    filters: Filters,
    request: PageRequest = WHOLE_LIST,
    *,
    only_serving: bool = False,
) -> Page[Task]:
    """Return the matching tasks; with `only_serving`, only the tasks that receive traffic.

    Errors:  InvalidArgument, NoSuchService, NoSuchNode.
    """
    view = env.store.view()

    @cache
    def list_serving_ids(service_id: str) -> set[str]:
        service = view.services.get(service_id)
        return {task.id for task in list_serving_tasks(view, service)} if service else set()

    page = await TaskFilters(filters, view).select(
        request, lambda task: not only_serving or task.id in list_serving_ids(task.service_id)
    )
    if filters.get("_up-to-date"):
        # The Docker CLI follows an update by this filter, and must wait for the reloads too.
        page = page.render(lambda task: _as_starting(task) if is_reloading(task) else task)
    return page.render(lambda task: to_api(task, view))


def _as_starting(task: StoredTask) -> StoredTask:
    return replace(task, status=replace(task.status, State=TaskState.STARTING))


async def inspect_task(env: ClusterEnv, ref: str) -> Task:
    """Return the task with this id, full name or id prefix. Errors: NoSuchTask, AmbiguousRef."""
    view = env.store.view()
    return to_api(resolve_task(view.tasks, ref), view)
