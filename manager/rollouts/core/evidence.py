"""Collect the evidence about a service of a stack's release, and pass it to the judge."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Final

from manager.orchestrator.core.crash_loops import MAX_CRASHES, shorten_error
from manager.orchestrator.core.defaults import update_policy
from manager.orchestrator.core.failures import ReleaseContext, record_slots, shows_failure
from manager.orchestrator.core.wanted_slots import count_wanted_tasks
from manager.releases.evidence import (
    Excuse,
    PortFault,
    ReleaseEvidence,
    RequestErrors,
    TaskFailure,
    merge_failures,
)
from manager.releases.judge import DOUBT_NS, Judgment, judge, list_counted_failures
from manager.releases.policies import WATCH, PhasePolicy
from manager.rollouts.core.outages import find_outage_end_ns
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.objects.stack import StackRevision
from manager.state.objects.task import Task
from manager.state.queries.task_groups import select_slots
from skep.api.types.deploys.stacks import DeployState
from skep.api.types.tasks import TaskState
from skep.process.times import MINUTE_NS

_MAX_PAUSE_NS: Final = 10 * MINUTE_NS
_OUTLAST_FACTOR: Final = 3


def judge_service(
    view: View | Transaction,
    revision: StackRevision,
    service: Service,
    policy: PhasePolicy,
    now_ns: int,
    *,
    is_judged: Callable[[Task], bool] | None = None,
    ports: Iterable[PortFault] = (),
    errors: RequestErrors | None = None,
) -> Judgment:
    """Judge a service by its failures since a deploy began, and by any further evidence.

    is_judged:  selects the tasks of the release; by default, those with the service's own spec.
    """
    context = ReleaseContext(
        since_ns=revision.meta.created_ns,
        progress_ns=revision.progress_ns,
        known_errors=revision.known_failures.get(service.spec.Name, ()),
    )
    tasks = select_slots(view, service.id, shows_failure, context.since_ns)
    template = service.spec.TaskTemplate
    slots = record_slots(tasks, context, now_ns, is_judged or (lambda task: task.spec == template))
    settings = update_policy(service.spec, is_rollback=revision.state is DeployState.ROLLING_BACK)
    # These two read many tasks, and matter only after a failure.
    slot_count = count_wanted_tasks(view, service) if slots else 0
    needs_outages = slots and Excuse.OUTAGE in policy.excuses
    evidence = ReleaseEvidence(
        now_ns=now_ns,
        slot_count=slot_count,
        max_failure_ratio=settings.max_failure_ratio if service.job is None else 0,
        monitor_ns=settings.monitor_ns,
        slots=slots,
        outage_end_ns=find_outage_end_ns(view, revision, service, now_ns) if needs_outages else 0,
        ports=tuple(ports),
        errors=errors,
    )
    return judge(evidence, policy)


def list_ongoing_errors(view: View | Transaction, service: Service, now_ns: int) -> list[str]:
    """Return the errors with which a service keeps crashing before a deploy replaces its tasks.

    Such an error excuses the new tasks, and its text says little. So only a crash loop counts, and
    only while its next crash is due.
    """
    tasks = view.tasks.by(service=service.id)
    if not any(shows_failure(task, 0) for task in tasks):
        return []
    specs = [task.spec for task in tasks if task.desired_state <= TaskState.RUNNING]
    slots = record_slots(tasks, ReleaseContext(since_ns=0), now_ns, lambda t: t.spec in specs)
    counted = (list_counted_failures(slot, ReleaseEvidence(now_ns=now_ns), WATCH) for slot in slots)
    loops = (merge_failures(failures) for failures in counted if failures)
    return sorted({shorten_error(loop.error) for loop in loops if _is_looping(loop, now_ns)})


def _is_looping(crashes: TaskFailure, now_ns: int) -> bool:
    pause_ns = min(max(_OUTLAST_FACTOR * crashes.run_ns, DOUBT_NS), _MAX_PAUSE_NS)
    return crashes.count >= MAX_CRASHES and now_ns < crashes.last_ns + pause_ns
