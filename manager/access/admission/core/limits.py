"""Validate the host names, ports and Vault paths that a scope allows, and enforce these limits."""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import lru_cache
from typing import Final

from manager.access.admission.core.names import TEMPLATE_START
from manager.access.admission.core.quota import parse_quota
from manager.access.admission.core.review import Review
from manager.scheduler.core.constraint import parse_constraints
from manager.state.objects.owners import get_owner
from skep.api.access.fields.networks import list_port_requirements, parse_port_range
from skep.api.access.rights import Requirement
from skep.api.access.scopes import ScopeIndex
from skep.api.cluster_errors import InvalidSpec
from skep.api.errors import InvalidArgument, PermissionDenied
from skep.api.labels.certificate import get_certificate_settings
from skep.api.labels.http import http_settings
from skep.api.labels.ingress import health_ports
from skep.api.labels.table.http import HTTP_HOST
from skep.api.types.auth.access import AccessScope, Entitlement
from skep.api.types.networking.gateway import HostRule
from skep.api.types.services import ServiceSpec

_PORT_RANGE: Final = re.compile(r"[0-9]{1,5}(?:-[0-9]{1,5})?")
_MAX_PORT: Final = 65535
_SEGMENT: Final = r"(?!\.\.?(?:/|\Z))[^/?#%*\\\x00-\x20\x7f]+"
_VAULT_PATTERN: Final = re.compile(rf"(?:{_SEGMENT}/)*(?:{_SEGMENT}|\*)")


def check_scope_limits(scope: AccessScope) -> None:
    """Reject an invalid quota, constraint, host, port or Vault path. Errors: InvalidArgument."""
    try:
        parse_quota(scope)
        _check_constraints(scope)
        hosts = _parse_hosts(scope)
    except InvalidSpec as error:
        reason = error.reason.removeprefix(f"label {HTTP_HOST}: ")
        raise InvalidArgument(f"scope {scope.Name}: {reason}") from None
    if any(rule.port for rule in hosts):
        raise InvalidArgument(
            f"scope {scope.Name}: write its hosts without ports, since a host allows any port"
        )
    for text in scope.Ports:
        first, last = parse_port_range(text) if _PORT_RANGE.fullmatch(text) else (0, 0)
        if not 0 < first <= last <= _MAX_PORT:
            raise InvalidArgument(
                f"scope {scope.Name}: {text[:100]!r} is not a port or a range such as 8000-8099"
            )
    for text in scope.VaultPaths:
        if not _VAULT_PATTERN.fullmatch(text):
            raise InvalidArgument(
                f"scope {scope.Name}: {text[:100]!r} is not a Vault path such as secret/data/shop/*"
            )


def _check_constraints(scope: AccessScope) -> None:
    for text in scope.Nodes:
        try:
            parse_constraints([text])
        except InvalidSpec as error:
            raise InvalidSpec(
                f"{text[:100]!r} is not a constraint such as node.labels.team==shop: {error.reason}"
            ) from None


def list_new_port_requirements(
    spec: ServiceSpec, old: ServiceSpec | None, scope: AccessScope | None
) -> list[Requirement]:
    """Return the requirements of a service's newly published ports."""
    ports = _list_ports(spec) - (set() if old is None else _list_ports(old))
    return [
        requirement
        for number, _protocol in sorted(ports)
        for requirement in list_port_requirements(number, number, scope, "a published port")
    ]


def _list_ports(spec: ServiceSpec) -> set[tuple[int, str]]:
    ports = (*(spec.EndpointSpec.Ports if spec.EndpointSpec else ()), *health_ports(spec))
    return {(port.PublishedPort, port.Protocol) for port in ports}


def list_vault_requirements(path: str, scope: AccessScope | None) -> list[Requirement]:
    """Return the rights required to read a Vault path; unscoped stacks need an entitlement.

    A valid path contains no `..` or escapes, even after a node has expanded its placeholders.
    """
    if scope is None:
        return [Requirement(f"the Vault path {path}", Entitlement.DAEMON_REQUESTS)]
    literal_prefix = path.partition(TEMPLATE_START)[0]
    is_allowed = any(
        literal_prefix.startswith(pattern[:-1])
        if pattern.endswith("*")
        else path == literal_prefix == pattern
        for pattern in scope.VaultPaths
    )
    field = f"the path {path} (outside the scope's vault-paths)"
    remedy = f"add it to 'vault-paths' of the scope {scope.Name}"
    return [] if is_allowed else [Requirement(field, None, remedy=remedy)]


def check_hosts(review: Review, stack: str, spec: ServiceSpec, old: ServiceSpec | None) -> None:
    """Check a service's new host names and its certificate. Errors: PermissionDenied."""
    rights, scope = review.rights, review.rights.get_scope(stack)
    if scope is None:
        return
    existing_routes = set() if old is None else _list_routes(old)
    for name, path in sorted(_list_routes(spec) - existing_routes):
        entry = _find_host_rule(rights.scopes, scope, name, path)
        subject = f"the host {name}{path} of service {spec.Name}"
        if entry is None:
            raise PermissionDenied(f"the hosts of the scope {scope.Name} do not allow {subject}")
        # A wildcard entry does not allow a host that another scope already uses, because a route
        # with a longer path could hijack that scope's traffic.
        services_on_host = review.tx.services.by(host=name) if entry.name != name else ()
        owners = (get_owner(other) for other in services_on_host if other.spec.Name != spec.Name)
        if any(rights.get_scope(owner) is not scope for owner in owners):
            raise PermissionDenied(
                f"{subject} is in use outside the scope {scope.Name}, and is not listed in that "
                "scope's hosts"
            )
    for name in sorted(_list_custom_cert_hosts(spec) - _list_custom_cert_hosts(old)):
        if _find_host_rule(rights.scopes, scope, name, "") is None:
            raise PermissionDenied(
                f"the certificate of service {spec.Name} would serve all of {name}, but the hosts "
                f"of the scope {scope.Name} allow only a part: use the certificate acme"
            )


def iter_disallowed_hosts(
    scopes: ScopeIndex, scope: AccessScope, spec: ServiceSpec
) -> Iterator[str]:
    """Yield each route (host name and path) of a service that its scope does not allow."""
    routes = sorted(_list_routes(spec))
    return (name + path for name, path in routes if not _find_host_rule(scopes, scope, name, path))


def _find_host_rule(
    scopes: ScopeIndex, scope: AccessScope, name: str, path: str
) -> HostRule | None:
    """Return the entry in the scope's `Hosts` that allows a route.

    Returns None if no entry matches, or if another scope has a more specific match.
    """
    index = _index_hosts(scopes)
    wildcards = (f"*{name[start:]}" for start, char in enumerate(name) if char == ".")
    for key in (name, *wildcards):
        matches = [(e, s) for e, s in index.get(key, ()) if f"{path}/".startswith(f"{e.path}/")]
        if matches:
            longest_path = max((entry.path for entry, _ in matches), key=len)
            return next((e for e, s in matches if s is scope and e.path == longest_path), None)
    return None


@lru_cache(maxsize=2)
def _index_hosts(scopes: ScopeIndex) -> dict[str, list[tuple[HostRule, AccessScope]]]:
    index: dict[str, list[tuple[HostRule, AccessScope]]] = {}
    for scope in scopes.by_name.values():
        for entry in _parse_hosts(scope):
            index.setdefault(entry.name, []).append((entry, scope))
    return index


def _list_routes(spec: ServiceSpec) -> set[tuple[str, str]]:
    settings = http_settings(spec.Labels)
    return set() if settings is None else {(rule.name, rule.path) for rule in settings.hosts}


def _list_custom_cert_hosts(spec: ServiceSpec | None) -> set[str]:
    """Return the host names for which a service supplies its own certificate in a secret."""
    settings = None if spec is None else get_certificate_settings(spec.Labels)
    return set() if settings is None or settings.is_acme else {*settings.hosts}


def _parse_hosts(scope: AccessScope) -> list[HostRule]:
    return [rule for text in scope.Hosts for rule in HTTP_HOST.parse_text(text)]
