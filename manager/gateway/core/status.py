"""Build the gateway status: the cluster's HTTP routes, their certificates, and any problems."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from manager.gateway.core.acme_settings import load_acme_settings
from manager.gateway.core.ca_labels import get_swarm_labels
from manager.gateway.core.certificate_secrets import (
    describe_validity_error,
    format_time,
    load_secret_certificate,
)
from manager.gateway.core.certificates import (
    ServedCertificate,
    find_ordered_name,
    get_acme_service_update_ns,
    get_issued,
    list_https_hosts,
    select_certificate,
    uses_acme,
)
from manager.gateway.core.dns_zones import get_challenge_name
from manager.gateway.core.listeners import iter_default_host_problems
from manager.gateway.core.offline_nodes import iter_offline_node_problems
from manager.gateway.core.older_nodes import iter_older_node_problems
from manager.gateway.core.options import iter_option_problems
from manager.gateway.core.orders import compute_retry_time_ns
from manager.gateway.core.txt_records import iter_removal_problems
from manager.gateway.core.wildcards import is_wildcard, list_visible_wildcards, load_wildcards
from manager.state.core.query import View
from manager.state.objects.certificate import certificate_id
from manager.state.objects.service import Service
from manager.state.queries.node_status import is_live
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.certificate import parse_certificate_label
from skep.api.labels.http import http_settings
from skep.api.labels.http_options import list_guards
from skep.api.labels.table.cluster import ACME_DNS
from skep.api.labels.table.http import ACME, HTTP_TARGET_PORT
from skep.api.types.networking.gateway import (
    GatewayReport,
    GatewayStatus,
    RouteStatus,
    WildcardStatus,
)
from skep.process.times import DAY_NS

ORDER_IN_PROGRESS: Final = "its order is in progress"
# Matches one service's part of a node's problem report, in which parts are separated by "; ".
_SERVICE_PROBLEM: Final = re.compile(r"service (\w+): .*?(?:; (?=service \w+: )|\Z)", re.DOTALL)
_EXPIRY_WARNING_NS: Final = 14 * DAY_NS


class _AcmeProblem(Struct, frozen=True):
    message: str
    has_failed: bool


def build_gateway_status(
    view: View, reports: Mapping[str, GatewayReport] | None, now_ns: int
) -> GatewayStatus:
    """Return the status. `reports` has each node's latest report, and is None on a follower."""
    services = [
        service
        for service in view.services.by(label=HTTP_TARGET_PORT.name)
        if not service.is_removed
    ]
    served = get_served_certificates(view)
    wildcards = list_visible_wildcards(view)
    acme_problems = {
        host: problem
        for host in (*wildcards, *(h for h in list_https_hosts(view) if uses_acme(view, h)))
        if (problem := _find_acme_problem(view, find_ordered_name(view, host), now_ns))
    }
    order_errors = {host: x.message for host, x in acme_problems.items() if x.has_failed}
    routes = [
        replace(route, CertificateError=order_errors.get(route.Host, ""))
        for service in services
        for route in _iter_route_statuses(view, service, served)
    ]
    problems: list[str] = []
    for service in services:
        problems += _iter_secret_problems(view, service, now_ns)
        problems += iter_option_problems(view, service)
    problems += (problem.message for problem in acme_problems.values())
    problems += iter_removal_problems(view)
    if ACME_DNS.read(get_swarm_labels(view)) and not load_wildcards(view):
        problems.append(f"the label {ACME_DNS} names no usable secret: clear it, and set it again")
    problems += iter_default_host_problems(view)
    problems += iter_older_node_problems(view, services)
    problems += iter_offline_node_problems(view, services)
    problems += _iter_node_problems(view, reports or {})
    if reports is None and routes:
        problems.append("the leader did not answer, so problems of nodes are unknown")
    return GatewayStatus(
        Routes=sorted(routes, key=lambda route: (route.Host, route.Path, route.Service)),
        Problems=list(dict.fromkeys(problems)),
        Wildcards=[_build_wildcard_status(view, name) for name in wildcards],
    )


def get_served_certificates(view: View) -> dict[str, ServedCertificate]:
    """Return the certificates that the nodes present by host name, and those of wildcards."""
    wildcards = {
        name: ServedCertificate(ACME, issued)
        for name in list_visible_wildcards(view)
        if (issued := get_issued(view, name))
    }
    return wildcards | {
        host: served
        for host in list_https_hosts(view)
        if (served := select_certificate(view, host))
    }


def _build_wildcard_status(view: View, name: str) -> WildcardStatus:
    issued = get_issued(view, name)
    return WildcardStatus(Name=name, ExpiresAt=format_time(issued.not_after_ns) if issued else "")


def _iter_route_statuses(
    view: View, service: Service, served: Mapping[str, ServedCertificate]
) -> Iterator[RouteStatus]:
    settings = http_settings(service.spec.Labels)
    if settings is None:
        return
    guards = [label.name for label in list_guards(service.spec.Labels)]
    named_ports = {rule.port or settings.port for rule in settings.hosts}
    for port in settings.ports:
        if port not in named_ports:
            yield RouteStatus(Service=service.spec.Name, Port=port, Guards=guards)
    for rule in settings.hosts:
        certificate = served.get(rule.name)
        pending_location = ACME if uses_acme(view, rule.name) else ""
        yield RouteStatus(
            Service=service.spec.Name,
            Port=rule.port or settings.port,
            Host=rule.name,
            Path=rule.path,
            IsPreview=rule.is_preview,
            RedirectTo=rule.redirect_to,
            Guards=guards,
            Certificate=certificate.location if certificate else pending_location,
            ExpiresAt=format_time(certificate.bundle.not_after_ns) if certificate else "",
        )


def _iter_secret_problems(view: View, service: Service, now_ns: int) -> Iterator[str]:
    try:
        settings = parse_certificate_label(service.spec.Labels)
    except InvalidSpec as error:  # older releases did not validate the label
        yield f"service {service.spec.Name}: {error.reason}"
        return
    if settings is None or settings.is_acme:
        return
    certificate = load_secret_certificate(view, service.spec, settings)
    if certificate.error_message:
        yield f"service {service.spec.Name}: {certificate.describe_error()}"
    if (bundle := certificate.bundle) is None:
        return
    warning_period_ns = min(_EXPIRY_WARNING_NS, (bundle.not_after_ns - bundle.not_before_ns) // 4)
    expiry_problem = describe_validity_error(bundle, now_ns)
    if not expiry_problem and bundle.not_after_ns - now_ns < warning_period_ns:
        expiry_problem = f"expires at {format_time(bundle.not_after_ns)}"
    if expiry_problem:
        yield (
            f"the certificate in {certificate.location} {expiry_problem}: "
            "replace it with `skep secret rotate`"
        )


def _find_acme_problem(view: View, host: str, now_ns: int) -> _AcmeProblem | None:
    changed_ns = get_acme_service_update_ns(view, host)
    if changed_ns is None:
        message = f"{host} gets no new certificate: the secret of the label {ACME_DNS} lacks it"
        return _AcmeProblem(message, has_failed=True) if is_wildcard(host) else None
    try:
        settings = load_acme_settings(view, host)
    except InvalidSpec as error:
        return _AcmeProblem(f"no certificate can be ordered: {error.reason}", has_failed=True)
    stored = view.unfiltered.certificates.get(certificate_id(host))
    issued, failure = (stored.issued, stored.failure) if stored else (None, None)
    reason = ORDER_IN_PROGRESS
    if failure is not None:
        retry_ns = compute_retry_time_ns(failure, settings, changed_ns)
        next_attempt = f"at {format_time(retry_ns)}" if retry_ns > now_ns else "in progress"
        reason = f"{failure.reason}; the next attempt is {next_attempt}"
        if failure.is_refusal and (zone := load_wildcards(view).get(host)) and zone.delegated_name:
            reason += f"; check that {get_challenge_name(host)} is a CNAME to {zone.delegated_name}"
    if issued is None:
        summary = f"{host} has no certificate from the CA yet"
    elif issued.not_after_ns <= now_ns:
        summary = f"the certificate of {host} expired at {format_time(issued.not_after_ns)}"
    elif failure is not None and failure.settings == settings.digest:
        expiry = format_time(issued.not_after_ns)
        summary = f"the certificate of {host} expires at {expiry}, and its renewal failed"
    else:
        return None
    return _AcmeProblem(f"{summary}: {reason}", has_failed=failure is not None)


def _iter_node_problems(view: View, reports: Mapping[str, GatewayReport]) -> Iterator[str]:
    for node in view.nodes:
        report = reports.get(node.id)
        # A node that no longer needs a gateway stops reporting, so ignore its last report.
        problem = "" if report is None else _filter_hidden_services(view, report.problem)
        if problem and is_live(node) and node.gateway_networks:
            yield f"node {node.display_name}: {problem}"


def _filter_hidden_services(view: View, problem: str) -> str:
    """Remove from a node's problem report the parts about services that the caller cannot see."""

    def select(part: re.Match[str]) -> str:
        is_omitted = part[1] in view.unfiltered.services and part[1] not in view.services
        return "" if is_omitted else part[0]

    return _SERVICE_PROBLEM.sub(select, problem).removesuffix("; ")
