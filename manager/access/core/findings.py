"""Findings and events for the access policy, and permission checks for services' API sockets."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from manager.reporting.finding import FindingSubject, join_names
from manager.reporting.object_events import ObjectEvent
from manager.state.core.apply import StoreEvent
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.access import AccessSettings
from manager.state.objects.owners import get_owner
from manager.state.objects.service import Service
from manager.state.queries.scopes import get_access_policy
from manager.trust.core.checks import list_outdated_nodes
from skep.api.access.roles import ALL, BUILT_IN_ROLES
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels import limited_socket
from skep.api.labels.table.privileges import SOCKET_ROLE, SOCKET_SCOPE, SOCKETS
from skep.api.types.auth.access import AccessPolicy
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.monitoring.overview import Finding, FindingLevel
from skep.api.types.services import ServiceSpec


def check_access(view: View) -> Iterator[Finding]:
    """Report the nodes that cannot enforce the policy."""
    if get_access_policy(view) is not None and (message := describe_unprotected_nodes(view)):
        subject = FindingSubject("cluster")
        yield subject.report(FindingLevel.WARNING, "access-not-enforced", message, "skep node ls")


def check_audit_log(problems: Iterable[str]) -> Iterator[Finding]:
    """Report the errors that prevent this manager from writing its audit log."""
    for problem in problems:
        message = f"the leader's audit log is incomplete: {problem}"
        subject = FindingSubject("cluster")
        yield subject.report(FindingLevel.ERROR, "audit-not-written", message, "skep audit -n 1")


def describe_unprotected_nodes(view: View) -> str:
    """Return a warning about nodes that are too old to enforce the policy; "" if there are none."""
    if not (names := list_outdated_nodes(view.nodes.scan())):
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


def check_socket_grant(tx: Transaction, spec: ServiceSpec, stored: Service | None) -> None:
    """Validate the role and scope in new or changed API socket labels. Errors: InvalidSpec."""
    labels = _select_socket_labels(spec.Labels)
    if not labels or (stored is not None and _select_socket_labels(stored.spec.Labels) == labels):
        return
    policy = get_access_policy(tx)
    stack = (stored.owner if stored else "") or spec.Labels.get(NAMESPACE_LABEL, "")
    # With a policy, a new service that lacks a stack label may be assigned its creator's stack.
    is_stack_known = bool(stack) or stored is not None or policy is None
    _check_socket_labels(spec.Labels, policy, stack if is_stack_known else None)


def check_socket(view: View, service: Service) -> Iterator[Finding]:
    """Report a service whose API socket has no permissions."""
    try:
        _check_socket_labels(service.spec.Labels, get_access_policy(view), get_owner(service))
    except InvalidSpec as error:
        yield FindingSubject("service", service.spec.Name).report(
            FindingLevel.ERROR,
            "socket-without-rights",
            f"its socket has no rights: {error.reason}",
            "skep access show",
        )


def _check_socket_labels(
    labels: Mapping[str, str], policy: AccessPolicy | None, stack: str | None
) -> None:
    socket = limited_socket.parse_socket(labels)
    if socket is None:
        return
    roles = [*BUILT_IN_ROLES, *(policy.Roles if policy else ())]
    if all(role.Name != socket.role for role in roles):
        names = ", ".join(role.Name for role in BUILT_IN_ROLES)
        raise SOCKET_ROLE.error(f"there is no role {socket.role}: the built-in ones are {names}")
    scopes = policy.Scopes if policy else []
    if socket.scope:
        if socket.scope != ALL and all(scope.Name != socket.scope for scope in scopes):
            raise SOCKET_SCOPE.error(f"no access policy has the scope {socket.scope}")
    elif stack == "":
        raise SOCKET_SCOPE.error(limited_socket.NO_STACK_MESSAGE)
    elif stack and policy and not any(scope.owns(stack) for scope in scopes):
        raise SOCKET_SCOPE.error(
            f"the stack {stack} is in no scope: add it to one, name a scope, or write *",
        )


def _select_socket_labels(labels: Mapping[str, str]) -> dict[str, str]:
    return {key: value for key, value in labels.items() if key.startswith(SOCKETS.prefix)}
