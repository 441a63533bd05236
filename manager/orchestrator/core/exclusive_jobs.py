"""Keep a job from starting while an earlier attempt may be alive on some machine.

An *exclusive* job is a replicated job that other services wait for, such as a migration; one with a
schedule, unless its runs replace each other; or one that `skep run` has started. An *attempt* is a
task that was allowed to start. It is *open* until its node reports its end, since the node may have
started it without a report.

| its node                     | an open attempt       | a new task | a deploy |
| up, or down but serving      | stays                 | waits      | waits    |
| down and unreachable         | stays, and is *lost*  | waits      | fails    |
| removed, or down for a day   | is lost, and given up | starts     | fails, if the run is its own |

A lost attempt is never replaced within its run, because it may have done its work.
"""

from __future__ import annotations

from collections.abc import Iterator

from manager.orchestrator.core.cron_schedule import find_schedule
from manager.orchestrator.core.dependencies import find_service, parse_dependencies
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.owners import get_owner
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.node_facts import collect_node_facts
from manager.state.queries.node_status import get_node_name, is_down_but_serving, is_up
from manager.state.queries.stacks import find_latest, keeps_old_behavior
from manager.state.queries.task_groups import group_tasks, select_tasks
from skep.api.behavior_changes.v0_5 import EXCLUSIVE_JOBS
from skep.api.labels.table.services import DEPENDS_ON, Condition, OverlapPolicy
from skep.api.remedies import NodeFault, describe_remedy
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskState


def is_exclusive_job(view: View | Transaction, service: Service) -> bool:
    """Return whether a service is a job whose attempts must not overlap."""
    if service.job is None or service.spec.Mode.ReplicatedJob is None:
        return False
    if keeps_old_behavior(view, service.spec, EXCLUSIVE_JOBS):
        return False
    if (schedule := find_schedule(service)) is not None:
        return schedule.overlap is not OverlapPolicy.REPLACE
    return service.job.is_on_demand or any(
        (target := find_service(view, spec, dependency.name)) and target.id == service.id
        for spec in _iter_possible_dependents(view, service)
        for dependency in parse_dependencies(spec)
        if dependency.condition is Condition.COMPLETE
    )


def is_open_attempt(task: Task) -> bool:
    """Return whether a job's task was allowed to start, and its node has not reported its end."""
    return (
        task.job_iteration is not None
        and task.desired_state > TaskState.READY
        and TaskState.ASSIGNED <= task.status.State <= TaskState.RUNNING
    )


def describe_earlier_attempt(view: View | Transaction, service: Service) -> str:
    """Describe the attempt that a job's new tasks wait for; "" if there is none."""
    task = next(_iter_earlier_attempts(view, service), None)
    if task is None or not is_exclusive_job(view, service):
        return ""
    return f"the end of its earlier attempt on {get_node_name(view.unfiltered, task.node_id)}"


def find_unreported_attempt(view: View | Transaction, service: Service) -> Task | None:
    """Return an exclusive job's attempt whose node is down or gone; a lost one if there is any."""
    if not is_exclusive_job(view, service):
        return None
    with group_tasks(view, service.id, _locate_current_attempt, service) as groups:
        current = [
            view.tasks.require(task_ids[-1])
            for (node_id, is_orphaned), task_ids in groups.items()
            if is_orphaned or not is_up(view.unfiltered.nodes.get(node_id))
        ]
    unreported = [
        task
        for task in (*current, *_iter_earlier_attempts(view, service))
        if _is_orphaned(task) or not is_up(view.unfiltered.nodes.get(task.node_id))
    ]
    return max(unreported, key=lambda task: (_is_lost(view, task), task.id), default=None)


def find_lost_attempt(view: View | Transaction, service: Service) -> Task | None:
    """Return an exclusive job's attempt on a node that no other node reaches."""
    task = find_unreported_attempt(view, service)
    return task if task is not None and _is_lost(view, task) else None


def explain_unknown_outcome(view: View | Transaction, task: Task) -> str:
    """Return why an unreported attempt's outcome is unknown, and what the user can do."""
    node = view.unfiltered.nodes.get(task.node_id)
    if node is None or _is_orphaned(task):
        return (
            "the outcome of its run is unknown: its node was removed, or was down for a day. Make "
            "sure that the job no longer runs there, and check its work before you run it again"
        )
    name = node.display_name
    if node.is_serving:
        return (
            f"the outcome of its run is unknown until {name} reconnects: start that node's "
            "daemon, or let it reach the managers"
        )
    remedy = describe_remedy(NodeFault.DOWN, collect_node_facts(view, node, has_quorum=True))
    # A failed deploy keeps this text, so it must still be true once the node is back.
    return (
        f"the outcome of its run is unknown: {name} went down, and the job may run there until "
        f"that node is back. {remedy}. Then check the job's work before you run it again"
    )


def _iter_possible_dependents(view: View | Transaction, job: Service) -> Iterator[ServiceSpec]:
    # A deploy writes the dependents only after the job has completed.
    revision = find_latest(view, job.spec.Labels.get(NAMESPACE_LABEL, ""))
    if revision is not None:
        yield from (saved.spec for saved in revision.snapshot.services.values())
    yield from (s.spec for s in view.services.by(label=DEPENDS_ON.name) if not s.is_removed)


def _iter_earlier_attempts(view: View | Transaction, job: Service) -> Iterator[Task]:
    """Yield the open attempts that must end before a new task starts."""
    if job.job is None or job.is_removed:
        return
    for service in (job, *_list_removed_namesakes(view, job)):
        for task in select_tasks(view, service.id, _is_earlier_attempt, service):
            if task.node_id in view.unfiltered.nodes:
                yield task


def _is_earlier_attempt(task: Task, job: Service) -> bool:
    return is_open_attempt(task) and not _is_wanted(job, task)


def _locate_current_attempt(task: Task, job: Service) -> tuple[str, bool] | None:
    """Return the node of an attempt that has no reported end, and whether it is orphaned."""
    is_current = _is_wanted(job, task) and (is_open_attempt(task) or _is_orphaned(task))
    return (task.node_id, _is_orphaned(task)) if is_current else None


def _list_removed_namesakes(view: View | Transaction, job: Service) -> list[Service]:
    """Return the job's predecessors in its stack, as the rollback of a first deploy leaves them."""
    stack = job.spec.Labels.get(NAMESPACE_LABEL, "")
    return [
        other
        for other in view.services.by(label=f"{NAMESPACE_LABEL}={stack}")
        if other.is_removed
        and other.spec.Name == job.spec.Name
        and get_owner(other) == get_owner(job)
    ]


def _is_wanted(service: Service, task: Task) -> bool:
    is_current = service.job is not None and task.job_iteration == service.job.iteration
    return is_current and task.desired_state is TaskState.COMPLETE and not service.is_removed


def _is_orphaned(task: Task) -> bool:
    return task.status.State is TaskState.ORPHANED


def _is_lost(view: View | Transaction, task: Task) -> bool:
    return _is_orphaned(task) or not is_down_but_serving(view.unfiltered.nodes.get(task.node_id))
