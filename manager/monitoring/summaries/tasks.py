"""List tasks as compact summary rows, with search and pagination."""

from __future__ import annotations

import heapq
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import cache, partial, reduce
from itertools import chain, islice
from operator import attrgetter

from msgspec import Struct

from manager.monitoring.summaries.batching import iter_timed_batches, render_page, select_by_name
from manager.monitoring.summaries.services import find_services
from manager.orchestrator.core.dirty import CanaryClassifier
from manager.orchestrator.core.reload_progress import list_notified_ids
from manager.reporting.search import SummaryQuery
from manager.routing.env import ClusterEnv
from manager.runs.core.one_off import get_exit_code
from manager.secrets.kinds import SECRET
from manager.secrets.queries import resolve_versions
from manager.state.core.query import View
from manager.state.core.secret_references import list_secret_and_config_ids
from manager.state.core.tables import NODES
from manager.state.objects.owners import get_owner
from manager.state.objects.task import Task
from manager.state.queries.images import get_image
from manager.state.queries.rollouts import active_rollout, stable_service
from manager.state.refs import resolve, resolve_task
from manager.tasks.core.index_entry import TaskEntry, get_recency_key
from manager.tasks.index_cache import TaskIndexCache
from manager.tasks.render import get_displayed_status
from skep.api.types.monitoring.summaries import SummaryPage, TaskOrder, TaskSelection, TaskSummary
from skep.process.times import ZERO_TIME, to_api_time

# For up to this many tasks, building a separate index is faster than filtering the full index.
_MAX_REGROUPED_TASKS = 1000


class TaskCriteria(Struct, frozen=True, kw_only=True):
    """Task list filters. The caller must check for permission to inspect `secret`."""

    service: str = ""
    stack: str = ""
    node: str = ""
    secret: str = ""
    state: TaskSelection = TaskSelection.ALL
    order: TaskOrder = TaskOrder.NAME


async def summarize_tasks(
    env: ClusterEnv, indexes: TaskIndexCache, query: SummaryQuery, criteria: TaskCriteria
) -> SummaryPage[TaskSummary]:
    """Return a page of service tasks. Errors: a NotFound subclass, AmbiguousRef."""
    async with indexes.open(env.store) as (view, full_index):
        versions = _get_secret_versions(view, criteria.secret)
        ids = _find_task_ids(view, query.ref, criteria.node, versions)
        index = (
            full_index
            if ids is None or len(ids) > _MAX_REGROUPED_TASKS
            else full_index.regroup(ids)
        )
        services = await select_by_name(
            find_services(view, criteria.service, criteria.stack),
            lambda service: bool(index.get(service.id).select(criteria.state)),
            lambda service: service.spec.Name,
        )
        groups = [index.get(service.id).select(criteria.state) for service in services]
        entries = _sort(groups, criteria)
        if ids is None and not query.search:
            total = sum(map(len, groups))
            matches = await _filter(islice(entries, min(query.offset + query.limit, total)))
        else:
            matches = await _filter(entries, query.search, ids)
            total = len(matches)
    tasks = [view.tasks.require(entry.id) for entry in query.select_page(matches)]
    get_classifier = cache(partial(_build_canary_classifier, view))
    return await render_page(tasks, total, partial(_render, view, get_classifier, versions))


def _sort(groups: Sequence[Sequence[TaskEntry]], criteria: TaskCriteria) -> Iterable[TaskEntry]:
    if criteria.state is TaskSelection.PROBLEMS:
        return heapq.merge(*groups, key=get_recency_key)
    if criteria.order is TaskOrder.NEWEST:
        return sorted(chain(*groups), key=attrgetter("negated_created_ns"))
    return chain(*groups)


def _get_secret_versions(view: View, secret: str) -> dict[str, int]:
    versions = resolve_versions(view.unfiltered, SECRET, secret) if secret else []
    return {version.id: version.records[-1].number for version in versions}


def _find_task_ids(view: View, ref: str, node: str, versions: Mapping[str, int]) -> set[str] | None:
    """Return the ids of matching tasks, regardless of access scope; None if no filter is set."""
    tasks, id_sets = view.unfiltered.tasks, []
    if ref:
        id_sets.append({resolve_task(view.tasks, ref).id})
    if node:
        id_sets.append(set(tasks.list_ids(node=resolve(NODES, view.nodes, node).id)))
    if versions:
        id_sets.append(set(chain.from_iterable(tasks.list_ids(content=id_) for id_ in versions)))
    return reduce(set.intersection, id_sets) if id_sets else None


async def _filter(
    entries: Iterable[TaskEntry], search: str = "", ids: set[str] | None = None
) -> Sequence[TaskEntry]:
    matches: list[TaskEntry] = []
    async for batch in iter_timed_batches(entries):
        allowed = batch if ids is None else [entry for entry in batch if entry.id in ids]
        matches += [entry for entry in allowed if search in entry.searchable] if search else allowed
    return matches


def _build_canary_classifier(view: View, service_id: str) -> CanaryClassifier | None:
    if (rollout := active_rollout(view, service_id)) is None:
        return None
    service = view.services.require(service_id)
    return CanaryClassifier(service, stable_service(view, service, rollout).spec, view.nodes.get)


def _render(
    view: View,
    get_classifier: Callable[[str], CanaryClassifier | None],
    versions: Mapping[str, int],
    task: Task,
) -> TaskSummary:
    status, node = get_displayed_status(task, view), view.nodes.get(task.node_id)
    classifier = get_classifier(task.service_id)
    # While a secret is being reloaded, the spec already refers to the new version, so check the
    # versions that were actually delivered to the task first.
    mounted_ids = (
        (*list_notified_ids(task), *list_secret_and_config_ids(task.spec)) if versions else ()
    )
    return TaskSummary(
        ID=task.id,
        Name=task.slot_name,
        Service=task.service_name,
        Stack=get_owner(view.services.get(task.service_id)),
        Node=task.node_id if node is None else node.display_name,
        NodeID=task.node_id,
        Image=get_image(task.spec),
        Side="" if classifier is None else "canary" if classifier.is_canary(task) else "stable",
        State=status.State.value,
        DesiredState=task.desired_state.value,
        Message=status.Message,
        Error=status.Err,
        Since=to_api_time(task.meta.created_ns)
        if status.Timestamp == ZERO_TIME
        else status.Timestamp,
        SecretVersion=next((versions[id_] for id_ in mounted_ids if id_ in versions), 0),
        StartedAt=to_api_time(task.running_ns) if task.running_ns else "",
        ExitCode=get_exit_code(task),
        Run=task.job_iteration,
    )
