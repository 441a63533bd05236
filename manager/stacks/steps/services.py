"""Assess the services that a later step of a deploy will write."""

from __future__ import annotations

from collections.abc import Iterator

from manager.services.core.spec_diff import is_same_release
from manager.stacks.core.hotfix import is_running_job
from manager.stacks.core.members import with_network_names
from manager.stacks.core.service_progress import ServiceProgress
from manager.stacks.steps.images import assess_pulls
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.stack import StackRevision, WatchedService
from manager.state.queries.revisions import revisions_of
from skep.api.types.stacks import NAMESPACE_LABEL, ServiceState
from skep.process.printable import sanitize_line


def iter_pending_services(
    view: View | Transaction, revision: StackRevision, now_ns: int
) -> Iterator[ServiceProgress]:
    """Yield the services that a later step will write."""
    pulls = assess_pulls(view, revision, now_ns) if revision.pulls else {}
    for step in revision.next_steps:
        waiting = ServiceState.WAITING, f"waits for the phase {step.phase}", 0
        for pending in step.pending:
            state, message, wake_ns = pulls.get(pending.name, waiting)
            if _is_inherited_job_running(view, revision, pending):
                state, message = ServiceState.STOPPING, "waits for the end of its earlier run"
            if conflict := _describe_concurrent_change(view, revision, pending):
                state, message = ServiceState.SUPERSEDED, conflict
            yield ServiceProgress(
                pending.id, pending.name, state, sanitize_line(message), wake_ns=wake_ns
            )


def _is_inherited_job_running(
    view: View | Transaction, revision: StackRevision, pending: WatchedService
) -> bool:
    """Return whether a superseded deploy's job is still running; an update would kill it."""
    service = view.services.get(pending.id) if pending.name in revision.inherited_names else None
    return service is not None and is_running_job(view, service)


def _describe_concurrent_change(
    view: View | Transaction, revision: StackRevision, pending: WatchedService
) -> str:
    """Describe a concurrent change to a service, which the deploy must not overwrite."""
    service = view.services.find(name=pending.name)
    if not pending.id:
        return "" if service is None else "another command created it"
    if (
        service is None
        or service.id != pending.id
        or service.spec.Labels.get(NAMESPACE_LABEL) != revision.stack
    ):
        return "another command removed it"
    if service.spec_version == pending.spec_version:
        return ""
    if pending.name in revision.inherited_names:
        # Accept any earlier spec: the superseded deploy's update is ongoing, and may roll back.
        is_same = any(
            earlier.meta.created_ns <= revision.meta.created_ns
            and is_same_release(service.spec, earlier.spec)
            for earlier in revisions_of(view, service.id)
        )
    else:
        saved = revision.baseline.services[pending.name]
        is_same = is_same_release(with_network_names(view, service.spec), saved.spec)
    return "" if is_same else "another command updated it"
