"""Warnings, findings and events about the access policy."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from manager.reporting.finding import FindingSubject, join_names
from manager.reporting.object_events import ObjectEvent
from manager.state.core.apply import StoreEvent
from manager.state.core.query import View
from manager.state.objects.access import AccessSettings
from manager.state.queries.scopes import get_access_policy
from manager.trust.core.checks import list_older_nodes
from skep.api.types.overview import Finding, FindingLevel


def check_access(view: View) -> Iterator[Finding]:
    """Report the nodes that cannot enforce the policy."""
    if get_access_policy(view) is not None and (message := describe_unprotected_nodes(view)):
        subject = FindingSubject("cluster")
        yield subject.report(FindingLevel.WARNING, "access-not-enforced", message, "docker node ls")


def check_audit_log(problems: Iterable[str]) -> Iterator[Finding]:
    """Report why this manager cannot write its audit records."""
    for problem in problems:
        message = f"the leader's audit log is incomplete: {problem}"
        subject = FindingSubject("cluster")
        yield subject.report(FindingLevel.ERROR, "audit-not-written", message, "skep audit -n 1")


def describe_unprotected_nodes(view: View) -> str:
    """Return a warning about the nodes whose release enforces no policy; "" if there are none."""
    if not (names := list_older_nodes(view.nodes.scan())):
        return ""
    return (
        f"the access policy is not enforced on {join_names(names)}, whose version of Skep is too "
        "old: whoever reaches the API there is root on that node"
    )


def to_access_event(event: StoreEvent) -> ObjectEvent | None:
    """Return the event for a changed or removed policy."""
    settings: AccessSettings = event.object
    if settings.policy == (event.old and event.old.policy):
        return None
    action = "remove" if settings.policy is None else "update"
    return ObjectEvent("access", action, settings.id, {"name": "policy"})
