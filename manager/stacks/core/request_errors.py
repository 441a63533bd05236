"""Tell whether a stack's requests succeed after its deploy."""

from __future__ import annotations

from typing import Final

from manager.reporting.traffic_verdicts import TrafficVerdicts
from manager.stacks.core.watch import find_ongoing_errors
from manager.state.core.query import View
from manager.state.objects.service import Service
from manager.state.objects.stack import StackRevision
from manager.state.queries.stacks import find_latest, list_services
from skep.api.labels.table.services import SCHEDULE
from skep.api.types.stacks import FailingService, StackErrors
from skep.process.times import MINUTE_NS, SECOND_NS

_DETECTION_NS: Final = 20 * SECOND_NS
"""Enough for the leader to notice that all requests fail, at about one request a second."""


def assess_requests(view: View, stack: str, verdicts: TrafficVerdicts, now_ns: int) -> StackErrors:
    """Return the failing services. Just after a job, a stack with traffic is undecided."""
    services, revision = list_services(view, stack), find_latest(view, stack)
    failing = [
        FailingService(Name=service.spec.Name, Message=problem.message)
        for service in services
        if (problem := find_ongoing_errors(verdicts.problems, service, now_ns))
    ]
    has_traffic = any(
        now_ns < verdicts.last_request_ns.get(service.id, 0) + MINUTE_NS for service in services
    )
    has_recent_run = revision is not None and any(
        now_ns < _find_run_end_ns(view, service, revision) + _DETECTION_NS for service in services
    )
    is_undecided = has_recent_run and (has_traffic or verdicts.is_warming_up)
    return StackErrors(Services=failing, IsUndecided=is_undecided)


def _find_run_end_ns(view: View, service: Service, revision: StackRevision) -> int:
    """Return when a job that the deploy has started has ended; 0 for any other service."""
    job = service.job
    is_scheduled = SCHEDULE.is_set(service.spec.Labels)
    if job is None or is_scheduled or job.started_ns < revision.meta.created_ns:
        return 0
    return max((task.ended_ns for task in view.tasks.by(service=service.id)), default=0)
