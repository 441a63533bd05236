"""Decide when a generated secret is renewed, and report blocked or overdue renewals."""

from __future__ import annotations

from collections.abc import Iterator, Set
from typing import Final

from manager.gateway.core.certificate_secrets import format_time
from manager.orchestrator.core.updater import has_unfinished_update, is_update_paused
from manager.reporting.finding import FindingSubject
from manager.secrets.core.usage import list_services_using
from manager.secrets.generate.core.settings import is_generated, parse_settings
from manager.state.core.query import View
from manager.state.core.secret_references import references_any
from manager.state.core.transaction import Transaction
from manager.state.objects.secret import Secret
from manager.state.objects.service import Service
from manager.state.queries.rollouts import active_rollout
from manager.state.queries.secret_versions import (
    get_current_since_ns,
    is_older_version,
    list_older_versions,
)
from manager.state.queries.specs_in_use import task_specs_in_use
from skep.api.cluster_errors import InvalidSpec
from skep.api.types.monitoring.overview import Finding
from skep.api.types.monitoring.overview import FindingLevel as Level
from skep.process.times import MINUTE_NS

_FAILURE_DELAY_NS: Final = MINUTE_NS


def compute_renewal_ns(version: Secret) -> int:
    """Return when a version is due for renewal, which may be in the past; 0 for never."""
    if not is_generated(version.spec) or is_older_version(version):
        return 0
    try:
        return parse_settings(version.spec).compute_due_ns(get_current_since_ns(version))
    except InvalidSpec:  # this manager's time zone database lacks the zone
        return get_current_since_ns(version)  # due now, so that the failure is reported


def describe_renewal_blocker(view: View | Transaction, secret: Secret) -> str:
    """Return why a renewal must wait, or "" if it need not.

    A renewal waits until every service runs with the current version. Otherwise renewals would
    continue after a value broke a service, and its tasks would fall several versions behind. Jobs
    never delay a renewal: their tasks finish with the version that they have.
    """
    older_ids = {older.id for older in list_older_versions(view.secrets, secret.spec.Name)}
    for service in list_services_using(view, {secret.id, *older_ids}):
        if service.job is not None:
            continue
        if references_any(service.spec.TaskTemplate, older_ids):
            return f"service {service.spec.Name} uses an older version"
        if _is_rotating(view, service, older_ids):
            return f"service {service.spec.Name} has not completed the last rotation"
        if _is_paused(view, service) and references_any(service.spec.TaskTemplate, {secret.id}):
            return f"the update of service {service.spec.Name} is paused"
    return ""


def check_renewals(view: View, now_ns: int) -> Iterator[Finding]:
    """Report the renewals that wait for a service, or that the leader has failed to commit."""
    for secret in view.secrets.scan():
        if 0 < (due_ns := compute_renewal_ns(secret)) <= now_ns:
            yield from _report(view, secret, due_ns, now_ns)


def _report(view: View, secret: Secret, due_ns: int, now_ns: int) -> Iterator[Finding]:
    subject = FindingSubject("secret", secret.spec.Name)
    renewal = f"the renewal of {format_time(due_ns)}"
    if blocker := describe_renewal_blocker(view, secret):
        command = f"skep secret usage {subject.name}"
        yield subject.report(Level.WARNING, "renewal-waits", f"{renewal} waits: {blocker}", command)
    elif now_ns - due_ns >= _FAILURE_DELAY_NS:
        command = f"skep secret rotate --dry-run {subject.name}"
        yield subject.report(Level.ERROR, "renewal-overdue", f"{renewal} is overdue", command)


def _is_rotating(view: View | Transaction, service: Service, older_ids: Set[str]) -> bool:
    specs = task_specs_in_use(view, service)
    # Check the previous spec too: an update can still fail after it has stopped all old tasks.
    if service.previous_spec is not None and has_unfinished_update(service):
        specs.append(service.previous_spec.TaskTemplate)
    return any(references_any(spec, older_ids) for spec in specs)


def _is_paused(view: View | Transaction, service: Service) -> bool:
    """Return whether a failure has paused a rolling update, which a rotation would resume."""
    return is_update_paused(service) and active_rollout(view, service.id) is None
