"""Findings of `skep status` about renewals that are overdue."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from manager.gateway.core.certificate_secrets import format_time
from manager.reporting.finding import FindingSubject
from manager.secrets.generate.core.renewals import compute_renewal_ns, describe_obstacle
from manager.state.core.query import View
from manager.state.objects.secret import Secret
from skep.api.types.overview import Finding
from skep.api.types.overview import FindingLevel as Level
from skep.process.times import MINUTE_NS

_FAILURE_DELAY_NS: Final = MINUTE_NS


def check_renewals(view: View, now_ns: int) -> Iterator[Finding]:
    """Report the renewals that wait for a service, or that the leader has failed to commit."""
    for secret in view.secrets.scan():
        if 0 < (due_ns := compute_renewal_ns(secret)) <= now_ns:
            yield from _report(view, secret, due_ns, now_ns)


def _report(view: View, secret: Secret, due_ns: int, now_ns: int) -> Iterator[Finding]:
    subject = FindingSubject("secret", secret.spec.Name)
    renewal = f"the renewal of {format_time(due_ns)}"
    if obstacle := describe_obstacle(view, secret):
        command = f"skep secret usage {subject.name}"
        yield subject.report(
            Level.WARNING, "renewal-waits", f"{renewal} waits: {obstacle}", command
        )
    elif now_ns - due_ns >= _FAILURE_DELAY_NS:
        command = f"skep secret rotate --dry-run {subject.name}"
        yield subject.report(Level.ERROR, "renewal-overdue", f"{renewal} is overdue", command)
