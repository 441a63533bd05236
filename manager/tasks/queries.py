"""List and inspect tasks, with the filters of `docker service ps` and `docker node ps`."""

from __future__ import annotations

import heapq
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from functools import cache
from itertools import chain

from msgspec.structs import replace

from manager.gateway.core.traefik_provider import list_serving_tasks
from manager.orchestrator.core.dirty import is_stale
from manager.orchestrator.core.reload_progress import is_reloading
from manager.orchestrator.core.replicated import get_replicas
from manager.routing.env import ClusterEnv
from manager.state.core.query import View
from manager.state.core.tables import NODES, TASKS
from manager.state.listing import get_id, has_labels, has_prefix, iter_rows, parse_label_filters
from manager.state.objects.task import Task as StoredTask
from manager.state.queries.node_status import is_up
from manager.state.queries.rollouts import active_rollout
from manager.state.queries.task_state import keeps_running
from manager.state.refs import resolve, resolve_service, resolve_task
from manager.tasks.render import to_api
from skep.api.errors import InvalidArgument
from skep.api.filters import Filters
from skep.api.paging import WHOLE_LIST, Page, PageRequest, select_page
from skep.api.types.tasks import RuntimeType, Task, TaskState

_SUPPORTED_FILTERS = frozenset(
    {"id", "name", "label", "service", "node", "desired-state", "runtime", "_up-to-date"}
)
_STATES = frozenset(state.value for state in TaskState)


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
        # The Docker CLI tracks update progress with this filter. Report reloading tasks as
        # STARTING, so that it waits for them too.
        page = page.render(lambda task: _as_starting(task) if is_reloading(task) else task)
    return page.render(lambda task: to_api(task, view))


def _as_starting(task: StoredTask) -> StoredTask:
    return replace(task, status=replace(task.status, State=TaskState.STARTING))


async def inspect_task(env: ClusterEnv, ref: str) -> Task:
    """Return the task with this id, full name or id prefix. Errors: NoSuchTask, AmbiguousRef."""
    view = env.store.view()
    return to_api(resolve_task(view.tasks, ref), view)


class InvalidStateFilter(InvalidArgument):
    """The filter names an unknown task state."""

    def __init__(self, state: str) -> None:
        super().__init__(f"Invalid desired-state filter: '{state}'")


class TaskFilters:
    """The filters of GET /tasks. Services and nodes are given by id, name or id prefix.

    `name` matches the start of a task's full name. The Docker CLI uses `_up-to-date` to show
    the progress of an update.
    """

    def __init__(self, filters: Filters, view: View) -> None:
        """Parse the filters. Errors: InvalidArgument; NoSuchService, NoSuchNode, AmbiguousRef."""
        filters.check(_SUPPORTED_FILTERS)
        self._view = view
        self._ids = filters.get("id", ())
        self._names = filters.get("name", ())
        self._labels = parse_label_filters(filters.get("label", ()))
        self._service_ids = [
            resolve_service(view.services, ref).id for ref in filters.get("service", ())
        ]
        self._node_ids = [resolve(NODES, view.nodes, ref).id for ref in filters.get("node", ())]
        self._states = _parse_states(filters.get("desired-state", ()))
        self._runtimes = filters.get("runtime", ()) or (RuntimeType.CONTAINER.value,)
        self._only_up_to_date = bool(filters.get("_up-to-date"))

    async def select(
        self, request: PageRequest, is_wanted: Callable[[StoredTask], bool]
    ) -> Page[StoredTask]:
        """Return a page of the tasks that match the filters and `is_wanted`."""
        page = await select_page(
            self._iter_candidates(request),
            lambda task: self._matches(task) and is_wanted(task),
            request,
            get_id,
        )
        if self._only_up_to_date:
            return Page(self._hide_rollout_completion(page.items), page.cursor)
        return page

    def _iter_candidates(self, request: PageRequest) -> Iterator[StoredTask]:
        """Scan the most selective index. Unpaginated results are grouped by service or node."""
        index, ids = (
            ("service", self._service_ids) if self._service_ids else ("node", self._node_ids)
        )
        if not ids:
            return iter_rows(self._view, TASKS, request.after)
        groups = (
            iter_rows(self._view, TASKS, request.after, **{index: id_})
            for id_ in dict.fromkeys(ids)
        )
        return (
            chain.from_iterable(groups)
            if request.is_whole_list
            else heapq.merge(*groups, key=get_id)
        )

    def _hide_rollout_completion(self, tasks: Iterable[StoredTask]) -> Iterator[StoredTask]:
        """Omit tasks so that the Docker CLI does not report convergence during a rollout.

        The CLI reports success once every replica has a running, up-to-date task, regardless of
        the update status, although the rollout can still be aborted. So omit one running task of a
        replicated service. For a global service the CLI treats whichever tasks it sees as the
        complete set, so omit all of them.
        """
        running_counts: Counter[str] = Counter()
        for task in tasks:
            rollout = active_rollout(self._view, task.service_id)
            if rollout is not None and rollout.is_global:
                continue
            if rollout is not None and keeps_running(task):
                running_counts[task.service_id] += 1
                replicas = get_replicas(self._view.services.require(task.service_id).spec)
                if running_counts[task.service_id] >= replicas:
                    continue
            yield task

    def _matches(self, task: StoredTask) -> bool:
        return (
            (not self._service_ids or task.service_id in self._service_ids)
            and (not self._node_ids or task.node_id in self._node_ids)
            and (not self._states or task.desired_state.value in self._states)
            and has_prefix(task.id, self._ids)
            and has_prefix(task.name, self._names)
            and (not self._labels or self._has_labels(task))
            and (task.spec.Runtime or RuntimeType.CONTAINER) in self._runtimes
            and not task.pull_for
            and (not self._only_up_to_date or self._is_up_to_date(task))
        )

    def _has_labels(self, task: StoredTask) -> bool:
        """Match service labels (e.g. the stack's), excluding one-off tasks as `service` does."""
        return task.one_off is None and has_labels(task.service_labels, self._labels)

    def _is_up_to_date(self, task: StoredTask) -> bool:
        service = self._view.services.get(task.service_id)
        node = self._view.nodes.get(task.node_id)
        # The Docker CLI would otherwise wait for tasks on nodes that are down.
        is_reachable = not task.node_id or is_up(node)
        return service is not None and is_reachable and not is_stale(service, task, node)


def _parse_states(values: tuple[str, ...]) -> frozenset[str]:
    for value in values:
        if value.lower() not in _STATES:
            raise InvalidStateFilter(value)
    return frozenset(value.lower() for value in values)
