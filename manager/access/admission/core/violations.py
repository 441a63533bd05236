"""Find the running services that violate their scope's limits under a policy.

A new policy does not stop running services, so administrators are warned about violations.
"""

from __future__ import annotations

from collections.abc import Iterator

from manager.access.admission.core.limits import iter_disallowed_hosts, list_new_port_requirements
from manager.access.admission.core.quota import (
    compute_scope_usage,
    iter_quota_violations,
    parse_quota,
)
from manager.access.admission.core.stack_quota import describe_excess_stacks
from manager.orchestrator.core.global_ import meets_constraints
from manager.orchestrator.core.slots import is_global
from manager.reporting.finding import FindingSubject
from manager.scheduler.core.scopes import may_run_on
from manager.state.core.query import View
from manager.state.core.tables import SERVICES
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.queries.scopes import list_scope_objects
from skep.api.access.scopes import ScopeIndex
from skep.api.types.auth.access import AccessPolicy, AccessScope
from skep.api.types.monitoring.overview import Finding, FindingLevel


def list_violations(state: View | Transaction, policy: AccessPolicy) -> list[str]:
    """Return a warning for each scope above its quota, and for each service outside its limits."""
    scopes, warnings = ScopeIndex(policy.Scopes), []
    for scope in policy.Scopes:
        warnings += _list_quota_violations(state, scope)
        warnings += [
            f"service {service.spec.Name} {violation}"
            for service in list_services(state, scope)
            for violation in _iter_violations(state, scopes, scope, service)
        ]
    return warnings


def check_scopes(view: View, policy: AccessPolicy) -> Iterator[Finding]:
    """Report scopes that are over quota, and global services that have no eligible node."""
    for scope in policy.Scopes:
        for message in _list_quota_violations(view, scope):
            subject = FindingSubject("stack", scope.first_stack)
            yield subject.report(FindingLevel.WARNING, "over-quota", message, "skep access show")
        for service in filter(is_global, list_services(view, scope)):
            if not _has_eligible_node(view, scope, service):
                subject = FindingSubject("service", service.spec.Name)
                message = _describe_no_eligible_node(scope)
                yield subject.report(FindingLevel.WARNING, "no-node", message, "skep access show")


def list_services(state: View | Transaction, scope: AccessScope) -> list[Service]:
    """Return the services of a scope, sorted by name."""
    services = list_scope_objects(state, SERVICES, scope)
    return sorted((s for s in services if not s.is_removed), key=lambda s: s.spec.Name)


def _list_quota_violations(state: View | Transaction, scope: AccessScope) -> list[str]:
    if scope.Quota is None:
        return []
    stacks = describe_excess_stacks(state, scope)
    excesses = iter_quota_violations(compute_scope_usage(state, scope), parse_quota(scope))
    return [f"the scope {scope.Name} uses {excess}" for excess in (*excesses, stacks) if excess]


def _has_eligible_node(state: View | Transaction, scope: AccessScope, service: Service) -> bool:
    return any(may_run_on(scope, n) and meets_constraints(service, n) for n in state.nodes.scan())


def _describe_no_eligible_node(scope: AccessScope) -> str:
    return (
        f"has no node for new tasks: the keys 'nodes' and 'managers' of the scope {scope.Name} "
        "allow none that meets its constraints"
    )


def _iter_violations(
    state: View | Transaction, scopes: ScopeIndex, scope: AccessScope, service: Service
) -> Iterator[str]:
    if not _has_eligible_node(state, scope, service):
        yield _describe_no_eligible_node(scope)
    for requirement in list_new_port_requirements(service.spec, None, scope):
        yield f"has {requirement.field}"
    for host in iter_disallowed_hosts(scopes, scope, service.spec):
        yield f"serves {host}, which the hosts of the scope {scope.Name} do not allow"
