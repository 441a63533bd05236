"""Admission checks for a service's options, and warnings about guards that a change removes.

A *guard* keeps clients out: a password, a list of allowed addresses, or maintenance. It is refused
together with any setting that lets outside clients reach the HTTP port without the gateway.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import Final

from manager.gateway.core.maintenance import load_page
from manager.gateway.core.offline_nodes import list_guard_warnings
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.queries.rollouts import active_rollout, stable_service
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.guards import check_guards, find_host_port, is_http, list_ports
from skep.api.labels.http import http_settings
from skep.api.labels.http_options import list_guards, parse_redirects, parse_response_headers
from skep.api.labels.table.http import HTTP_CERTIFICATE, HTTP_TARGET_PORT, HTTP_TRUSTED_PROXIES
from skep.api.labels.table.http_options import HTTP_BASIC_AUTH, HTTP_MAINTENANCE
from skep.api.labels.tasks import has_same_tasks
from skep.api.types.cluster_networks import PortConfig
from skep.api.types.deploys.hazards import Hazard, HazardKind
from skep.api.types.services import ServiceSpec

_MAX_LISTED_PORTS: Final = 5


def check_options(tx: Transaction, spec: ServiceSpec, stored: Service | None) -> None:
    """Reject options that contradict each other, or a guard that clients could bypass.

    An error that the stored spec has too is ignored, so that such a service can still be updated.
    Errors:  InvalidSpec.
    """
    if not HTTP_TARGET_PORT.is_set(spec.Labels):
        return
    for check in (_check_guards, _check_redirects, _check_headers, _check_page):
        error = _find_error(check, tx, spec)
        stored_error = _find_error(check, tx, stored.spec) if error and stored else None
        if error and (stored_error is None or stored_error.reason != error.reason):
            raise error


def admit_guards(tx: Transaction, service: Service, previous: ServiceSpec | None) -> list[str]:
    """Reject a guard that a rollout's old tasks would bypass; return warnings about all guards.

    Errors:  InvalidSpec.
    """
    spec, guards = service.spec, list_guards(service.spec.Labels)
    if not guards:
        return []
    if rollout := active_rollout(tx, service.id):
        stable = stable_service(tx, service, rollout).spec
        if port := find_host_port(spec, stable):
            raise guards[0].error(
                f"the old tasks of the rollout publish port {port} with mode=host, which bypasses "
                "the gateway: change the port first, and add the label once that has finished"
            )
    known = () if previous is None else [*_iter_exposure_warnings(previous)]
    warnings = [warning for warning in _iter_exposure_warnings(spec) if warning not in known]
    if previous is not None:
        warnings += list_guard_warnings(tx, previous.Labels, spec.Labels)
    if previous is None or has_same_tasks(previous, spec) or rollout is not None:
        return warnings
    if port := find_host_port(spec, previous):
        warnings.append(
            f"label {guards[0]}: the old tasks' port {port} stays unguarded until they are replaced"
        )
    return warnings


def list_guard_hazards(old: ServiceSpec, new: ServiceSpec) -> list[Hazard]:
    """Return a hazard for each guard that a deploy or a rollback removes, from any port."""
    hazards = [
        Hazard(
            Kind=HazardKind.ACCESS,
            Object=f"service {new.Name}",
            Message=(
                "its maintenance ends"
                if label is HTTP_MAINTENANCE
                else f"it loses the label {label}, and admits the clients that the label kept out"
            ),
            Remedy=f"if that is not intended, set the label {label} again",
        )
        for label in list_guards(old.Labels)
        if label not in list_guards(new.Labels)
    ]
    return hazards + list_port_hazards(old, new)


def list_port_hazards(old: ServiceSpec, new: ServiceSpec) -> list[Hazard]:
    """Return a hazard for each published port that the remaining guards no longer cover."""
    if not (list_guards(old.Labels) and list_guards(new.Labels)):
        return []
    guarded = {_get_published(port) for port in list_ports(old) if is_http(old, port)}
    return [
        Hazard(
            Kind=HazardKind.ACCESS,
            Object=f"service {new.Name}",
            Message=f"its published port {port.PublishedPort or port.TargetPort} loses its guards",
            Remedy=f"if that is not intended, add {port.TargetPort} to {HTTP_TARGET_PORT}",
        )
        for port in list_ports(new)
        if _get_published(port) in guarded and not is_http(new, port)
    ]


def describe_hazards(hazards: Iterable[Hazard]) -> list[str]:
    """Return hazards as warnings, for commands that have no plan."""
    return [f"{hazard.Object}: {hazard.Message}: {hazard.Remedy}" for hazard in hazards]


def _get_published(port: PortConfig) -> str:
    return f"{port.PublishedPort or port.TargetPort}/{port.Protocol or 'tcp'}"


def _find_error(
    check: Callable[[Transaction, ServiceSpec], None], tx: Transaction, spec: ServiceSpec
) -> InvalidSpec | None:
    try:
        check(tx, spec)
    except InvalidSpec as error:
        return error
    return None


def _check_guards(_: Transaction, spec: ServiceSpec) -> None:
    check_guards(spec)


def _check_redirects(_: Transaction, spec: ServiceSpec) -> None:
    if settings := http_settings(spec.Labels):
        parse_redirects(spec.Labels, settings.hosts)


def _check_headers(_: Transaction, spec: ServiceSpec) -> None:
    parse_response_headers(spec.Labels)


def _check_page(tx: Transaction, spec: ServiceSpec) -> None:
    load_page(tx, spec.Labels)


def _iter_exposure_warnings(spec: ServiceSpec) -> Iterator[str]:
    guards = list_guards(spec.Labels)
    others = [_get_published(port) for port in list_ports(spec) if not is_http(spec, port)]
    if guards and others:
        yield (
            f"label {guards[0]} guards only {HTTP_TARGET_PORT}, not the published "
            f"{', '.join(others[:_MAX_LISTED_PORTS])}"
        )
    if HTTP_BASIC_AUTH in guards and not any(
        label.is_set(spec.Labels) for label in (HTTP_CERTIFICATE, HTTP_TRUSTED_PROXIES)
    ):
        yield f"label {HTTP_BASIC_AUTH}: passwords travel unencrypted without {HTTP_CERTIFICATE}"
