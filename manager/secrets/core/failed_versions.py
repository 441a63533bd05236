"""Tell from tasks and revisions whether a version of a secret or config has failed."""

from __future__ import annotations

from itertools import pairwise

from manager.orchestrator.core.dirty import differs_beyond_versions, has_older_versions
from manager.orchestrator.core.draft import with_task_spec
from manager.orchestrator.core.failed_rotations import has_own_failure, has_worked, list_working_ids
from manager.state.core.query import View
from manager.state.core.secret_references import references_any
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.queries.revisions import ABORT_AUTHOR, ROLLBACK_AUTHOR, revisions_of


def find_service_that_failed(tx: Transaction, version_id: str) -> Service | None:
    """Return a service whose last try of a version has failed, while nothing else had changed."""
    service_ids = {task.service_id for task in tx.tasks.by(content=version_id)}
    service_ids |= {revision.service_id for revision in tx.revisions.by(content=version_id)}
    services = filter(None, map(tx.services.get, sorted(service_ids)))
    return next((s for s in services if has_failed_with(tx, s, version_id, tx.now_ns)), None)


def has_failed_with(
    state: View | Transaction, service: Service, version_id: str, now_ns: int
) -> bool:
    """Return whether a service's last try of a version has failed, or its canary was aborted."""
    # A rotation runs no job, and a job's end is no failure.
    return service.job is None and (
        _was_undone(state, service, version_id) or _never_worked(state, service, version_id, now_ns)
    )


def _was_undone(state: View | Transaction, service: Service, version_id: str) -> bool:
    """Return whether the service's last revision with a version was undone for it alone."""
    for tried, undo in reversed([*pairwise(revisions_of(state, service.id))]):
        if references_any(undo.spec.TaskTemplate, {version_id}):
            return False
        if references_any(tried.spec.TaskTemplate, {version_id}):
            is_undo = undo.author in (ROLLBACK_AUTHOR, ABORT_AUTHOR)
            return is_undo and not differs_beyond_versions(tried.spec, undo.spec)
    return False


def _never_worked(
    state: View | Transaction, service: Service, version_id: str, now_ns: int
) -> bool:
    """Return whether no task has worked with a version, although the same code works without."""
    tasks = state.tasks.by(service=service.id)
    tries = [task for task in tasks if references_any(task.spec, {version_id})]
    if any(version_id in list_working_ids(task, now_ns) for task in tries):
        return False
    others = {task.spec_version: task for task in tasks if has_worked(task, now_ns)}
    return any(
        has_older_versions(with_task_spec(service, failed), other)
        for failed in {task.spec_version: task for task in tries if has_own_failure(task)}.values()
        for other in others.values()
    )
