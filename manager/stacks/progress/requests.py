"""Collect the errors of a stack's requests, for a deploy's result and for its watch period."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import TypeAlias

from msgspec.structs import replace

from manager.releases.evidence import ReleaseEvidence, RequestErrors
from manager.releases.judge import DOUBT_NS, Ruling, is_recent_error, judge
from manager.releases.policies import RESULT
from manager.releases.requests import (
    DETECTION_NS,
    START_TOLERANCE_NS,
    count_requests_after,
    find_present_problem,
)
from manager.reporting.traffic_verdicts import ERROR_RATE, TrafficProblem, TrafficVerdicts
from manager.rollouts.core.changes import split_canary_and_stable
from manager.rollouts.core.outages import find_disruption_end_ns, find_outage_end_ns
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.rollout import FULL_SHARE, RolloutState
from manager.state.objects.service import Service
from manager.state.objects.stack import StackRevision
from manager.state.queries.rollouts import active_rollout
from manager.state.queries.stacks import find_latest, list_services
from skep.api.labels.table.services import SCHEDULE
from skep.api.types.deploys.stacks import DeployState, FailingService, StackErrors
from skep.api.types.monitoring.overview import FindingLevel
from skep.api.types.tasks import TaskState
from skep.process.times import MINUTE_NS

TrafficProblems: TypeAlias = Mapping[str, Sequence[TrafficProblem]]
"""The leader's current findings about traffic, by service id."""


def assess_requests(view: View, stack: str, verdicts: TrafficVerdicts, now_ns: int) -> StackErrors:
    """Return the failing services, and whether errors may yet become known."""
    services, revision = list_services(view, stack), find_latest(view, stack)
    due_ns = _find_due_after_jobs_ns(view, revision, services, verdicts, now_ns)
    failing, is_undecided = [], False
    for service in services:
        errors = _find_present_errors(revision, service, verdicts, now_ns)
        evidence = ReleaseEvidence(now_ns=now_ns, errors=errors, errors_due_ns=due_ns)
        if revision is not None and _is_ended_rollback(revision):
            evidence = count_requests_after(evidence, revision.progress_ns, service.id, verdicts)
        judgment = judge(evidence, RESULT)
        if judgment.ruling is Ruling.FAIL:
            failing.append(FailingService(Name=service.spec.Name, Message=judgment.message))
        is_undecided |= judgment.ruling is Ruling.HOLD
    return StackErrors(Services=failing, IsUndecided=is_undecided)


def collect_errors(
    view: View | Transaction,
    revision: StackRevision,
    service: Service,
    problems: TrafficProblems,
    now_ns: int,
) -> RequestErrors | None:
    """Return a watched service's errors, which count once they outlast every other explanation."""
    problem = _find_errors(problems, service)
    if problem is None:
        return None
    excused = RequestErrors(message=problem.message, since_ns=now_ns, last_ns=problem.last_ns)
    if _was_failing_earlier(revision, service, problem):
        # A rollback would return to a failing release.
        return excused if is_recent_error(problem.last_ns, now_ns) else None
    # A rollout aborts a canary that fails more than the old tasks. If it does not, both sides fail.
    if now_ns < problem.started_ns + DOUBT_NS and _began_with_canary(view, service, problem):
        return excused
    rollout = view.rollouts.get(service.id)
    since_ns = max(
        problem.started_ns,
        problem.recovered_ns if _is_before_deploy(problem.started_ns, revision) else 0,
        rollout.since_ns if rollout and rollout.state is RolloutState.ABORTED else 0,
        find_outage_end_ns(view, revision, service, now_ns),
        find_disruption_end_ns(view, revision, service, now_ns),
    )
    return replace(excused, since_ns=since_ns)


def find_ongoing_errors(
    problems: TrafficProblems, service: Service, now_ns: int
) -> TrafficProblem | None:
    """Return the problem of a service whose requests still fail or hang."""
    errors = (p for p in problems.get(service.id, ()) if p.level is FindingLevel.ERROR)
    return next((problem for problem in errors if is_recent_error(problem.last_ns, now_ns)), None)


def with_earlier_errors(
    view: View | Transaction, revision: StackRevision, problems: TrafficProblems
) -> StackRevision:
    """Record the error rates that rose before a deploy began, which a later leader cannot know."""
    known = revision.known_failures
    for service in list_services(view, revision.stack) if problems else ():
        name, problem = service.spec.Name, _find_errors(problems, service)
        is_earlier = problem is not None and _began_earlier(problem, revision)
        if is_earlier and ERROR_RATE not in known.get(name, ()):
            known = known | {name: [*known.get(name, ()), ERROR_RATE]}
    return revision if known is revision.known_failures else replace(revision, known_failures=known)


def _find_present_errors(
    revision: StackRevision | None, service: Service, verdicts: TrafficVerdicts, now_ns: int
) -> RequestErrors | None:
    problem = find_present_problem(verdicts, service.id, now_ns)
    if problem is None:
        return None
    # The canary of a fix runs beside the failing release, which only its promotion ends.
    is_paused = revision is not None and revision.state is DeployState.PAUSED
    if revision is not None and is_paused and _was_failing_earlier(revision, service, problem):
        return None
    return RequestErrors(message=problem.message, last_ns=problem.last_ns)


def _is_ended_rollback(revision: StackRevision) -> bool:
    is_restored = revision.state is DeployState.DEPLOYED and revision.restored_number > 0
    return is_restored or revision.state is DeployState.ROLLED_BACK


def _find_due_after_jobs_ns(
    view: View,
    revision: StackRevision | None,
    services: Sequence[Service],
    verdicts: TrafficVerdicts,
    now_ns: int,
) -> int:
    """Return until when the errors that a job has caused may be unknown; 0 without traffic."""
    last_ns = max((verdicts.last_request_ns.get(s.id, 0) for s in services), default=0)
    if revision is None or not (now_ns < last_ns + MINUTE_NS or verdicts.is_warming_up):
        return 0
    end_ns = max((_find_run_end_ns(view, service) for service in services), default=0)
    if revision.state.is_final:  # later runs must not prolong the wait. A pause is no end.
        end_ns = min(end_ns, revision.meta.updated_ns)
    return end_ns + DETECTION_NS


def _find_run_end_ns(view: View, service: Service) -> int:
    """Return when a job without a schedule has last succeeded; 0 for any other service."""
    if service.job is None or SCHEDULE.is_set(service.spec.Labels):
        return 0
    tasks = view.tasks.by(service=service.id)
    return max((t.ended_ns for t in tasks if t.status.State is TaskState.COMPLETE), default=0)


def _began_with_canary(view: View | Transaction, service: Service, problem: TrafficProblem) -> bool:
    """Return whether errors point to a rotation's canary. A rollback would spread its value."""
    rollout, task = active_rollout(view, service.id), view.tasks.get(problem.task_id)
    return (
        rollout is not None
        and task is not None
        and rollout.share < FULL_SHARE
        and problem.started_ns >= rollout.attempt_started_ns
        and bool(split_canary_and_stable(view, service, [task])[0])
    )


def _was_failing_earlier(
    revision: StackRevision, service: Service, problem: TrafficProblem
) -> bool:
    """Return whether this or an earlier leader saw a service's requests fail before a deploy."""
    is_known = ERROR_RATE in revision.known_failures.get(service.spec.Name, ())
    return is_known or _began_earlier(problem, revision)


def _began_earlier(problem: TrafficProblem, revision: StackRevision) -> bool:
    """Return whether requests were failing when the deploy began."""
    return _is_before_deploy(max(problem.started_ns, problem.recovered_ns), revision)


def _is_before_deploy(time_ns: int, revision: StackRevision) -> bool:
    return time_ns < revision.meta.created_ns - START_TOLERANCE_NS


def _find_errors(problems: TrafficProblems, service: Service) -> TrafficProblem | None:
    return next(
        (
            problem
            for problem in problems.get(service.id, ())
            if problem.reason == ERROR_RATE and problem.level is FindingLevel.ERROR
        ),
        None,
    )
