"""Tell from tasks and revisions whether a version of a secret or config has failed."""

from __future__ import annotations

from itertools import pairwise

from manager.orchestrator.core.dirty import has_older_versions
from manager.orchestrator.core.draft import with_task_spec
from manager.orchestrator.core.failed_rotations import (
    has_failed,
    has_worked,
    list_working_ids,
    undoes_rotation,
)
from manager.state.core.secret_references import references_any
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.queries.revisions import revisions_of


def find_service_that_failed(tx: Transaction, version_id: str) -> Service | None:
    """Return a service whose last try of a version has failed, while nothing else had changed."""
    service_ids = {task.service_id for task in tx.tasks.by(content=version_id)}
    service_ids |= {revision.service_id for revision in tx.revisions.by(content=version_id)}
    # A rotation runs no job, and a job's end is no failure.
    services = (s for s in map(tx.services.get, sorted(service_ids)) if s and s.job is None)
    return next(
        (s for s in services if _was_undone(tx, s, version_id) or _never_worked(tx, s, version_id)),
        None,
    )


def _was_undone(tx: Transaction, service: Service, version_id: str) -> bool:
    """Return whether the service's last revision with a version was undone for it alone."""
    for tried, undo in reversed([*pairwise(revisions_of(tx, service.id))]):
        if references_any(undo.spec.TaskTemplate, {version_id}):
            return False
        if references_any(tried.spec.TaskTemplate, {version_id}):
            return undoes_rotation(tried, undo)
    return False


def _never_worked(tx: Transaction, service: Service, version_id: str) -> bool:
    """Return whether no task has worked with a version, although the same code works without."""
    tasks = tx.tasks.by(service=service.id)
    tries = [task for task in tasks if references_any(task.spec, {version_id})]
    if any(version_id in list_working_ids(task, tx.now_ns) for task in tries):
        return False
    others = {task.spec_version: task for task in tasks if has_worked(task, tx.now_ns)}
    return any(
        has_older_versions(with_task_spec(service, failed), other)
        for failed in {task.spec_version: task for task in tries if has_failed(task)}.values()
        for other in others.values()
    )
