"""Find the change with which a service's problem began: the `After` of a finding.

A change counts only if it concerns the service or a dependency, and only until the tasks that it
has started have worked for a minute. Without such a change, a finding names no cause.

Only stored state is read, so every manager finds the same change. A restricted user's view hides
the objects of other scopes, and with them their changes.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from functools import cache
from math import inf
from typing import Final

from msgspec import Struct

from manager.orchestrator.core.crash_loops import STABLE_NS
from manager.orchestrator.core.dependencies import collect_dependencies
from manager.orchestrator.core.same_image import runs_same_application
from manager.reporting.finding import format_span, join_names
from manager.stacks.core.members import is_scaled_to_zero
from manager.state.core.query import Rows, View
from manager.state.core.secret_references import list_secret_and_config_ids
from manager.state.objects.node import Node
from manager.state.objects.owners import get_owner
from manager.state.objects.service import Service
from manager.state.objects.stack import StackRevision
from manager.state.objects.task import Task
from manager.state.queries.node_status import has_disk_fault, is_unreachable, is_up, may_get_traffic
from manager.state.queries.releases import name_deploy
from manager.state.queries.revisions import find_revision_number, revisions_of
from manager.state.queries.secret_versions import T, get_kind_name, get_original_name, list_versions
from manager.state.queries.stacks import list_revisions
from manager.state.queries.volume_operations import list_stops
from skep.api.reasons.tasks import TaskReason
from skep.api.types.deploys.contents import Cause
from skep.api.types.deploys.stacks import NAMESPACE_LABEL, DeployState
from skep.api.types.tasks import TaskState
from skep.process.printable import sanitize_line
from skep.process.times import MINUTE_NS, SECOND_NS, from_api_time

WINDOW_NS: Final = 15 * MINUTE_NS
"""How long before a problem a change may lie."""

_SETTLE_NS: Final = MINUTE_NS
_MAX_TASKS: Final = 500
_DISK_NOTICE_NS: Final = 15 * SECOND_NS
_ACTIVE_DEPLOY_STATES: Final = (DeployState.DEPLOYING, DeployState.PAUSED, DeployState.ROLLING_BACK)


class _Kind(Struct, frozen=True):
    """How a kind of change competes with others. The latest change wins.

    handicap_s:  it counts as this much older, so that a cause beats its own effects.
    delay_s:     it may be stored this long after the estimated start of the problem.
    max_age_s:   if not 0, it explains no problem that begins later than this.
    """

    handicap_s: int
    delay_s: int = 3
    max_age_s: int = 0


_ROTATION: Final = _Kind(handicap_s=0)
_UPDATE: Final = _Kind(handicap_s=2)
_CREATION: Final = _Kind(handicap_s=10, max_age_s=30)
_NODE: Final = _Kind(handicap_s=0, delay_s=30, max_age_s=300)
_STOP: Final = _Kind(handicap_s=0, delay_s=5, max_age_s=86_400)
_EXIT: Final = _Kind(handicap_s=20, max_age_s=120)
_OTHER_SERVICE_HANDICAP_NS: Final = 3 * SECOND_NS


class _Change(Struct, frozen=True):
    """A change that concerns `service`.

    end_ns:      when the service ran with it, or had recovered from it; `inf` if that is not known.
    deploy:      the stack's revision that made it, if any.
    is_ongoing:  it is the loss of a node, and no task of the service has served since.
    """

    kind: _Kind
    time_ns: int
    text: str
    service: Service
    end_ns: float = inf
    deploy: StackRevision | None = None
    is_ongoing: bool = False
    node_id: str = ""


class Explanation(Struct, frozen=True):
    """A change in words, and its node or its deploy if it came before the problem."""

    text: str = ""
    node_id: str = ""
    deploy: StackRevision | None = None


class RecentChanges:
    """Looks up changes in one view. It reads each service and stack at most once."""

    def __init__(self, view: View) -> None:
        self._view = view
        self._list_own = cache(lambda id_: [*self._iter_changes(view.services.require(id_))])
        self._list_deploys = cache(lambda stack: list_revisions(view, stack) if stack else [])

    def explain(
        self,
        service: Service,
        started_ns: int,
        window_ns: int = WINDOW_NS,
        *,
        is_local: bool = False,
        old_task: Task | None = None,
    ) -> Explanation:
        """Return the last change before a problem that began at `started_ns`; empty if none fits.

        is_local:  the problem lies within a task, such as its memory, so no node explains it.
        old_task:  the problem lies in this outdated task, which never ran the later releases.
        """
        own = [change for change in self._list_own(service.id) if change.kind is not _EXIT]
        others = [
            change
            for _, other in collect_dependencies(self._view, service)
            if other.id != service.id and get_owner(other) == get_owner(service)
            for change in self._list_own(other.id)
            if change.kind is not _CREATION
        ]
        if self._list_waiting(service):  # its node may have left, and so have no events
            own = [change for change in own if change.kind is not _ROTATION]
            others = [change for change in others if change.kind is _NODE]
        changes = [change for change in (*own, *others) if not (is_local and change.kind is _NODE)]
        changes += () if is_local else _iter_stops(self._view, service)
        if old_task is not None:
            changes = self._drop_later_releases(changes, service, old_task)
        # A job first meets a change in its next run.
        settle_ns = _SETTLE_NS if service.job is None else window_ns
        changes = _select_candidates(changes, started_ns, window_ns, settle_ns)

        def rank(change: _Change) -> int:
            handicap_ns = 0 if change.service.id == service.id else _OTHER_SERVICE_HANDICAP_NS
            return change.time_ns - change.kind.handicap_s * SECOND_NS - handicap_ns

        if (best := max(changes, key=rank, default=None)) is None:
            return Explanation()
        when = _describe_age(best, started_ns)
        text = sanitize_line(f"{_describe_change(best, changes, started_ns)}, {when}")
        if not _precedes(best, started_ns):
            return Explanation(text)
        return Explanation(text, best.node_id, best.deploy)

    def _list_tasks(self, service: Service) -> list[Task]:
        """Return a service's tasks, unless it is so large that one node or task rarely matters."""
        tasks = self._view.tasks
        return tasks.by(service=service.id) if tasks.count(service=service.id) <= _MAX_TASKS else []

    def _list_waiting(self, service: Service) -> list[Task]:
        wanted = (t for t in self._list_tasks(service) if t.desired_state <= TaskState.RUNNING)
        return [task for task in wanted if TaskReason.WAITS_FOR_DATA in task.reasons]

    def _drop_later_releases(
        self, changes: list[_Change], service: Service, task: Task
    ) -> list[_Change]:
        """Remove the application's updates that a task lacks. A migration may still break it."""
        view, number = self._view, find_revision_number(self._view, task)
        later = [r.meta.created_ns for r in revisions_of(view, service.id) if r.number > number > 0]

        def is_later_release(change: _Change) -> bool:
            other = change.service
            return (
                change.kind is _UPDATE
                and change.time_ns >= later[0]
                and other.job is None
                and (other.id == service.id or runs_same_application(view, service, other))
            )

        return [change for change in changes if not (later and is_later_release(change))]

    def _iter_changes(self, service: Service) -> Iterator[_Change]:
        view, name = self._view, service.spec.Name
        deploys = self._list_deploys(service.spec.Labels.get(NAMESPACE_LABEL, ""))
        tasks, waiting = self._list_tasks(service), self._list_waiting(service)
        for time_ns, kind, text in _iter_updates(view, service):
            deploy = _find_deploy(deploys, time_ns)
            end_ns = _get_update_end_ns(service, time_ns, deploy)
            yield _Change(kind, time_ns, text, service, end_ns, deploy)
        for time_ns, cause, text in (
            *_iter_rotations(view.secrets, service),
            *_iter_rotations(view.configs, service),
        ):
            deploy = None if cause is Cause.ROTATED else _find_deploy(deploys, time_ns)
            end_ns = _get_update_end_ns(service, time_ns, deploy)
            yield _Change(_ROTATION, time_ns, text, service, end_ns, deploy)
        served = [t for t in tasks if t.running_ns and may_get_traffic(view.nodes.get(t.node_id))]
        yield from _iter_data_losses(view, service, waiting, served)
        for task in tasks:
            if (node := view.nodes.get(task.node_id)) is not None:
                is_missing = _is_still_missing(task, node, tasks)
                for time_ns, event in _iter_node_events(
                    node, task, is_home=is_missing and bool(waiting)
                ):
                    text = f"the {event} of node {node.display_name}, which ran {task.slot_name}"
                    end_ns = _find_recovery_ns(served, task, time_ns)
                    is_ongoing = event == "loss" and is_missing and end_ns == inf
                    yield _Change(
                        _NODE,
                        time_ns,
                        text,
                        service,
                        end_ns,
                        is_ongoing=is_ongoing,
                        node_id=node.id,
                    )
            if service.job is None and _is_first_exit(task):
                event = "a crash" if task.status.State is TaskState.FAILED else "an exit"
                end_ns = _find_recovery_ns(served, task, task.ended_ns)
                yield _Change(_EXIT, task.ended_ns, f"{event} of service {name}", service, end_ns)


def get_loss_ns(node: Node | None) -> int:
    """Return since when a node has been down or unreachable; 0 if it is neither, or unknown."""
    if node is None or (is_up(node) and not is_unreachable(node)):
        return 0
    return node.offline_since_ns or node.meta.updated_ns


def _select_candidates(
    changes: Sequence[_Change], started_ns: int, window_ns: int, settle_ns: int
) -> list[_Change]:
    """Return the changes that may explain a problem.

    An ongoing loss rules out all older changes, whenever the problem began: undoing one of them
    would not bring the node back.
    """
    fitting = [change for change in changes if _fits(change, started_ns, window_ns, settle_ns)]
    losses = [change for change in changes if change.is_ongoing]
    losses = [loss for loss in losses if _precedes(loss, started_ns)] or losses
    lost_ns = max((loss.time_ns for loss in losses), default=0)
    return [*losses, *(change for change in fitting if change.time_ns > lost_ns)]


def _precedes(change: _Change, started_ns: int) -> bool:
    return change.time_ns <= started_ns + change.kind.delay_s * SECOND_NS


def _fits(change: _Change, started_ns: int, window_ns: int, settle_ns: int) -> bool:
    max_age_ns = change.kind.max_age_s * SECOND_NS or window_ns
    latest_ns = min(change.time_ns + max_age_ns, change.end_ns + settle_ns)
    return _precedes(change, started_ns) and started_ns <= latest_ns


def _describe_age(change: _Change, started_ns: int) -> str:
    age_ns = started_ns - change.time_ns
    if not _precedes(change, started_ns):
        return f"though the problem began {format_span(-age_ns)} before that"
    return f"{format_span(age_ns)} earlier" if age_ns >= SECOND_NS else "at about the same time"


def _describe_change(change: _Change, others: Sequence[_Change], started_ns: int) -> str:
    if (deploy := change.deploy) is None:
        return change.text
    if deploy.state is DeployState.ROLLED_BACK and deploy.progress_ns <= started_ns:
        return f"the rollback of stack {deploy.stack} from {name_deploy(deploy)}"
    name = f"the deploy of stack {deploy.stack} ({name_deploy(deploy)})"
    if change.kind is _ROTATION:
        return f"{change.text} in {name}"
    updated = {c.service.spec.Name for c in others if c.deploy is deploy and c.kind is _UPDATE}
    return f"{name}, which updated {join_names([*updated])}" if updated else name


def _find_deploy(deploys: Sequence[StackRevision], time_ns: int) -> StackRevision | None:
    """Return the deploy that was in progress at a time."""
    deploy = next((d for d in reversed(deploys) if d.meta.created_ns <= time_ns), None)
    if deploy is None or deploy.state in _ACTIVE_DEPLOY_STATES:
        return deploy
    return deploy if time_ns <= (deploy.progress_ns or deploy.meta.updated_ns) else None


def _get_update_end_ns(service: Service, time_ns: int, deploy: StackRevision | None) -> float:
    """Return when a service's tasks had all got the spec of a time, and its deploy had ended."""
    if is_scaled_to_zero(service.spec):
        return inf
    ends_ns: list[float] = [time_ns]
    status = service.update_status
    if deploy is not None:
        ends_ns.append(inf if deploy.state in _ACTIVE_DEPLOY_STATES else deploy.progress_ns)
    if status is not None and from_api_time(status.StartedAt or "") <= time_ns + _SETTLE_NS:
        ends_ns.append(from_api_time(status.CompletedAt) if status.CompletedAt else inf)
    return max(ends_ns)


def _find_recovery_ns(served: Sequence[Task], task: Task, time_ns: int) -> float:
    """Return when another task first served after an event had hit `task`."""
    stop_ns = max(time_ns, task.ended_ns)
    others = (t for t in served if t.id != task.id and not 0 < t.ended_ns <= stop_ns)
    return max(stop_ns, min((other.running_ns for other in others), default=inf))


def _iter_stops(view: View, service: Service) -> Iterator[_Change]:
    for operation in list_stops(view, service):
        # A late clean-up also updates an operation.
        ended_ns = min(operation.meta.updated_ns, operation.stopped_ns + WINDOW_NS)
        text, end_ns = (
            f"the stop for the {operation.title}",
            inf if operation.is_active else ended_ns,
        )
        yield _Change(_STOP, operation.stopped_ns, text, service, end_ns)


def _iter_updates(view: View, service: Service) -> Iterator[tuple[int, _Kind, str]]:
    name = service.spec.Name
    yield service.meta.created_ns, _CREATION, f"the creation of service {name}"
    for revision in revisions_of(view, service.id):
        if revision.number > 1:
            text = f"the update of service {name} (revision {revision.number})"
            yield revision.meta.created_ns, _UPDATE, text
    # Scaling makes no revision.
    mode = service.spec.Mode.Replicated
    previous = service.previous_spec.Mode.Replicated if service.previous_spec else None
    if mode is not None and mode.Replicas == 0 and previous is not None and previous.Replicas:
        yield service.meta.updated_ns, _UPDATE, f"the scaling of service {name} to 0 replicas"


def _iter_rotations(rows: Rows[T], service: Service) -> Iterator[tuple[int, Cause, str]]:
    for used in filter(None, map(rows.get, list_secret_and_config_ids(service.spec.TaskTemplate))):
        name = get_original_name(used)
        for record in (r for version in list_versions(rows, name) for r in version.records):
            if record.number > 1 and record.created_ns > service.meta.created_ns:
                event = "rollback" if record.cause is Cause.ROLLBACK else "rotation"
                text = f"the {event} of {get_kind_name(used)} {name} (version {record.number})"
                yield record.created_ns, record.cause, text


def _iter_data_losses(
    view: View, service: Service, waiting: Sequence[Task], served: Sequence[Task]
) -> Iterator[_Change]:
    """Yield the cluster's restore, or else the removal of a home. Neither leaves a node's event.

    waiting:  the service's tasks that wait for their data.
    """
    state, name = view.unfiltered, service.spec.Name
    if restored_ns := max((cluster.backups_paused_ns for cluster in state.clusters), default=0):
        text = "the restore of the cluster"
        yield _Change(_NODE, restored_ns, text, service, is_ongoing=bool(waiting))
        return
    for claim in view.claims.by(service=name) if waiting else ():
        if claim.node_id and claim.node_id not in state.nodes:
            text = f"the removal of node {claim.hostname}, which had the data of {name}"
            task = max(waiting, key=lambda task: task.meta.created_ns)
            end_ns = _find_recovery_ns(served, task, task.meta.created_ns)
            yield _Change(
                _NODE, task.meta.created_ns, text, service, end_ns, is_ongoing=end_ns == inf
            )


def _iter_node_events(node: Node, task: Task, *, is_home: bool) -> Iterator[tuple[int, str]]:
    """Yield the events of a node that have affected one of its tasks.

    is_home:  the task's successor waits for the node, so events after the task's end count too.
    """
    if task.reasons & {TaskReason.NODE_RESTARTED, TaskReason.STOPPED_WITH_NODE}:
        yield task.ended_ns, "restart"
    if has_disk_fault(node):  # a task may fail before the node's probe does
        began_ns = node.offline_since_ns - _DISK_NOTICE_NS
        if task.running_ns and (not task.ended_ns or task.ended_ns >= began_ns):
            yield node.offline_since_ns, "disk fault"
    events = [(loss_ns, "loss")] if (loss_ns := get_loss_ns(node)) else []
    events += [(node.drain.started_ns, "drain")] if node.drain else []
    for time_ns, event in events:
        had_ended = 0 < task.ended_ns < time_ns
        if task.meta.created_ns <= time_ns and (is_home or not had_ended):
            yield time_ns, event


def _is_still_missing(task: Task, node: Node, tasks: Sequence[Task]) -> bool:
    """Return whether a replica on a lost node is wanted, but neither serves nor was replaced."""
    if not task.slot or task.job_iteration is not None or may_get_traffic(node):
        return False
    later = [t for t in tasks if t.slot == task.slot and t.meta.created_ns >= task.meta.created_ns]
    is_wanted = any(t.desired_state <= TaskState.RUNNING for t in later)
    return is_wanted and not any(t.running_ns for t in later if t is not task)


def _is_first_exit(task: Task) -> bool:
    """Return whether a task has ended by itself, other than in a crash loop."""
    is_repeated = task.crashes is not None and task.ended_ns - task.crashes.last_ns < STABLE_NS
    has_exited = task.status.State in (TaskState.FAILED, TaskState.COMPLETE)
    return has_exited and not is_repeated and not task.consecutive_early_exits
