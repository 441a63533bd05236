"""Collect the errors of a stack's requests, for a deploy's result and for its watch period."""

from __future__ import annotations

from typing import Final

from manager.reporting.traffic_verdicts import TrafficProblem, TrafficVerdicts
from manager.stacks.progress.watch import find_ongoing_errors, is_ongoing, was_failing_earlier
from manager.state.core.query import View
from manager.state.objects.service import Service
from manager.state.objects.stack import StackRevision
from manager.state.queries.stacks import find_latest, list_services
from skep.api.labels.table.services import SCHEDULE
from skep.api.types.stacks import DeployState, FailingService, StackErrors
from skep.api.types.tasks import TaskState
from skep.process.times import MINUTE_NS, SECOND_NS

_DETECTION_NS: Final = 20 * SECOND_NS
"""Enough for the leader to notice that all requests fail, at about one request a second."""


def assess_requests(view: View, stack: str, verdicts: TrafficVerdicts, now_ns: int) -> StackErrors:
    """Return the failing services. Just after a job, a stack with traffic is undecided."""
    services, revision = list_services(view, stack), find_latest(view, stack)
    failing = [
        FailingService(Name=service.spec.Name, Message=problem.message)
        for service in services
        if (problem := _find_errors(revision, service, verdicts, now_ns))
    ]
    has_traffic = any(
        now_ns < verdicts.last_request_ns.get(service.id, 0) + MINUTE_NS for service in services
    )
    has_recent_run = any(now_ns < _find_run_end_ns(view, s) + _DETECTION_NS for s in services)
    if revision is None or revision.state.is_final:
        # Runs after the deploy's end must not prolong its wait. A pause is no end.
        has_recent_run &= revision is not None and now_ns < revision.meta.updated_ns + _DETECTION_NS
    is_undecided = has_recent_run and (has_traffic or verdicts.is_warming_up)
    return StackErrors(Services=failing, IsUndecided=is_undecided)


def _find_errors(
    revision: StackRevision | None, service: Service, verdicts: TrafficVerdicts, now_ns: int
) -> TrafficProblem | None:
    """Return a service's ongoing errors, even if `skep status` still takes them for a burst."""
    burst = verdicts.error_bursts.get(service.id)
    problem = find_ongoing_errors(verdicts.problems, service, now_ns)
    if problem is None and burst is not None and is_ongoing(burst, now_ns):
        problem = burst
    if problem and revision and revision.state is DeployState.PAUSED:
        # The canary of a fix runs beside the failing release, which only its promotion ends.
        return None if was_failing_earlier(revision, service, problem) else problem
    return problem


def _find_run_end_ns(view: View, service: Service) -> int:
    """Return when a job without a schedule has last succeeded; 0 for any other service."""
    if service.job is None or SCHEDULE.is_set(service.spec.Labels):
        return 0
    tasks = view.tasks.by(service=service.id)
    return max((t.ended_ns for t in tasks if t.status.State is TaskState.COMPLETE), default=0)
