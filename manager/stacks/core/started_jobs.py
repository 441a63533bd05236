"""Report on the jobs that a deploy has started. No rollback undoes their work."""

from __future__ import annotations

from manager.orchestrator.core.dependencies import meets_condition
from manager.orchestrator.core.wanted_slots import count_wanted_tasks
from manager.stacks.core.hotfix import list_written_services
from manager.stacks.rules import read_revision_rules
from manager.state.core.transaction import Transaction
from manager.state.objects.stack import StackRevision
from skep.api.labels.table.services import Condition


def map_job_results(tx: Transaction, revision: StackRevision) -> dict[str, bool]:
    """Return, by name, whether each job that a deploy has started has completed."""
    services = (tx.services.find(name=name) for name in list_written_services(revision))
    return {
        service.spec.Name: meets_condition(tx, service, Condition.COMPLETE)
        for service in filter(None, services)
        if service.job is not None and count_wanted_tasks(tx, service)
        # A rollback writes a job's spec, but keeps its earlier run.
        if service.job.started_ns >= revision.meta.created_ns
        or service.spec.Name in revision.inherited_names
    }


def describe_completed_jobs(tx: Transaction, revision: StackRevision) -> list[str]:
    """Return a rollback's note on completed jobs, since a migration may break the earlier code."""
    if not read_revision_rules(tx, revision).names_completed_jobs or not revision.baseline.services:
        return []
    names = ", ".join(name for name, is_done in map_job_results(tx, revision).items() if is_done)
    note = f"the work of {names} is not undone: check that the earlier release still works"
    return [note] if names else []
