"""Run the jobs that clean a data copy, before all services that they do not depend on.

    db <- clean;  db <- migrate <- web     [data] [dependencies: db] [jobs: clean] [jobs: migrate] …

No change of its spec runs such a job, so it does nothing in a stack without a copy.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from msgspec.structs import replace

from manager.orchestrator.claims.core.consumers import State
from manager.orchestrator.core.dependencies import is_skipped, meets_condition
from manager.stacks.core.dependency_graph import DependencyGraph, order_steps
from manager.stacks.core.service_progress import ServiceProgress
from manager.stacks.steps.kind import StepKind
from manager.state.core.transaction import Transaction
from manager.state.objects.service import JobRun
from manager.state.objects.stack import DeployCleaning, DeployStep, StackRevision, WatchedService
from manager.state.queries.data_copies import find_cleaning
from skep.api.labels.table.services import Condition
from skep.api.types.deploys.stacks import ServiceState


def order_cleaning_steps(
    graph: DependencyGraph, changed: Collection[str], cleaning: DeployCleaning | None
) -> list[DeployStep]:
    """As `order_steps`, but begin with the cleaning jobs and their dependencies."""
    if cleaning is None:
        return order_steps(graph, changed)
    first = {*cleaning.jobs, *(name for name in cleaning.dependencies if name in changed)}
    *steps, _ = order_steps(replace(graph, gates=graph.gates.union(cleaning.jobs)), first)
    rest = order_steps(graph, [name for name in changed if name not in first])
    return [*(replace(step, cleaning=cleaning) for step in steps), *rest]


def _start_jobs(tx: Transaction, revision: StackRevision) -> StackRevision:
    """Start a run of the current step's cleaning jobs, and return a revision that waits for it."""
    for name in revision.step.cleaning_jobs if revision.step else ():
        if (job := tx.services.find(name=name)) is None or job.job is None:
            continue
        run = JobRun(iteration=job.job.iteration + 1, started_ns=tx.now_ns, is_on_demand=True)
        tx.services.update(replace(job, job=run))
        others = [watched for watched in revision.watched if watched.id != job.id]
        revision = replace(
            revision,
            watched=[*others, WatchedService(job.id, name, job.spec_version)],
            ready_ids=[id_ for id_ in revision.ready_ids if id_ != job.id],
        )
    return revision


def _require_runs(
    state: State, revision: StackRevision, services: list[ServiceProgress], _now_ns: int
) -> list[ServiceProgress]:
    """Fail a cleaning job that has nothing left to do, but no complete run."""
    if revision.step is None or revision.step.cleaning is None:
        return services
    by_name = {service.name: service for service in services}
    for name in revision.step.cleaning_jobs:
        job = state.services.find(name=name)
        progress = by_name.get(name, ServiceProgress("", name, ServiceState.READY))
        has_run = job and not is_skipped(job) and meets_condition(state, job, Condition.COMPLETE)
        if progress.state is ServiceState.READY and not has_run:
            message = "another command has changed it, so the copy is not cleaned"
            by_name[name] = replace(progress, state=ServiceState.FAILED, message=message)
    return [*by_name.values()]


def _record_cleaning(tx: Transaction, before: StackRevision, revision: StackRevision) -> None:
    """Mark the copies as cleaned, if a deploy has advanced past its last cleaning job."""
    cleaning = find_cleaning(before)
    for claim_id in cleaning.claim_ids if cleaning and not find_cleaning(revision) else ():
        if (claim := tx.claims.get(claim_id)) and claim.data_copy:
            copy = replace(claim.data_copy, needs_cleaning=False)
            tx.claims.update(replace(claim, data_copy=copy))


STEP: Final = StepKind(begin=_start_jobs, assess=_require_runs, end=_record_cleaning)
