"""Find the running services that a policy leaves outside their scope's limits.

A new policy stops nothing, so an administrator must be told where it does not hold yet.
"""

from __future__ import annotations

from collections.abc import Iterator

from api.access.scopes import ScopeIndex
from api.types.access import AccessPolicy, AccessScope
from manager.access.admission.core.limits import iter_foreign_hosts, list_new_port_requirements
from manager.access.admission.core.quota import compute_scope_usage, iter_excesses, parse_quota
from manager.access.core.nodes import may_run_on
from manager.core.objects.service import Service
from manager.core.orchestrator.global_ import meets_constraints
from manager.core.store.query import View
from manager.core.store.transaction import Transaction


def list_violations(state: View | Transaction, policy: AccessPolicy) -> list[str]:
    """Return a warning for each scope above its quota, and for each service outside its limits."""
    scopes, warnings = ScopeIndex(policy.Scopes), []
    for scope in policy.Scopes:
        if scope.Quota is not None:
            excesses = iter_excesses(compute_scope_usage(state, scope), parse_quota(scope))
            warnings += [f"the scope {scope.Name} uses {excess}" for excess in excesses]
        services = (s for stack in scope.stacks for s in state.services.by(owner=stack))
        warnings += [
            f"service {service.spec.Name} {violation}"
            for service in sorted(services, key=lambda service: service.spec.Name)
            if not service.is_removed
            for violation in _iter_violations(state, scopes, scope, service)
        ]
    return warnings


def _iter_violations(
    state: View | Transaction, scopes: ScopeIndex, scope: AccessScope, service: Service
) -> Iterator[str]:
    if not any(may_run_on(scope, n) and meets_constraints(service, n) for n in state.nodes.scan()):
        yield (
            f"has no node for new tasks: the Nodes and Managers of the scope {scope.Name} allow "
            "none that meets its constraints"
        )
    for requirement in list_new_port_requirements(service.spec, None, scope):
        yield f"has {requirement.field}"
    for host in iter_foreign_hosts(scopes, scope, service.spec):
        yield f"serves {host}, which the Hosts of the scope {scope.Name} do not allow"
