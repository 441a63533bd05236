"""Admission checks for a service's options, and warnings about guards that a change removes.

A *guard* keeps clients out: a password, a list of allowed addresses, or maintenance. It is refused
together with any setting that lets outside clients reach the HTTP port without the gateway.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any, Final

from manager.gateway.core.maintenance import load_page
from manager.orchestrator.core.defaults import update_policy
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.queries.rollouts import active_rollout, stable_service
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.http import http_settings, parse_http_labels
from skep.api.labels.http_options import list_guards, parse_redirects, parse_response_headers
from skep.api.labels.row import Label
from skep.api.labels.table.http import HTTP_CERTIFICATE, HTTP_TARGET_PORT, HTTP_TRUSTED_PROXIES
from skep.api.labels.table.http_options import HTTP_BASIC_AUTH, HTTP_MAINTENANCE
from skep.api.labels.tasks import has_same_tasks
from skep.api.labels.traefik import traefik_labels
from skep.api.types.cluster_networks import PortConfig, PublishMode
from skep.api.types.hazards import Hazard, HazardKind
from skep.api.types.services import FailureAction, ServiceSpec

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
        if port := _find_host_port(spec, stable):
            raise guards[0].error(
                f"the old tasks of the rollout publish port {port} with mode=host, which bypasses "
                "the gateway: change the port first, and add the label once that has finished"
            )
    known = () if previous is None else [*_iter_exposure_warnings(previous)]
    warnings = [warning for warning in _iter_exposure_warnings(spec) if warning not in known]
    if previous is None or has_same_tasks(previous, spec) or rollout is not None:
        return warnings
    if port := _find_host_port(spec, previous):
        warnings.append(
            f"label {guards[0]}: the old tasks' port {port} stays unguarded until they are replaced"
        )
    if update_policy(spec, is_rollback=False).action is FailureAction.ROLLBACK:
        warnings += describe_added_guards(previous, spec)
    return warnings


def describe_added_guards(old: ServiceSpec, new: ServiceSpec) -> list[str]:
    """Return a warning for each new guard, which an automatic rollback would remove again."""
    return [
        f"if this change fails and is rolled back, the label {label} is removed too: add a guard "
        "in a change of its own"
        for label in _list_removed_guards(new, old)
        if label is not HTTP_MAINTENANCE
    ]


def list_guard_hazards(old: ServiceSpec, new: ServiceSpec) -> list[Hazard]:
    """Return a hazard for each guard that a deploy or a rollback removes."""
    return [
        Hazard(
            Kind=HazardKind.ACCESS,
            Object=f"service {new.Name}",
            Message=(
                "its maintenance ends"
                if label is HTTP_MAINTENANCE
                else f"it loses the label {label}, and admits the clients that this kept out"
            ),
            Remedy=f"if that is not intended, set the label {label} again",
        )
        for label in _list_removed_guards(old, new)
    ]


def _list_removed_guards(old: ServiceSpec, new: ServiceSpec) -> list[Label[Any]]:
    return [label for label in list_guards(old.Labels) if label not in list_guards(new.Labels)]


def _find_error(
    check: Callable[[Transaction, ServiceSpec], None], tx: Transaction, spec: ServiceSpec
) -> InvalidSpec | None:
    try:
        check(tx, spec)
    except InvalidSpec as error:
        return error
    return None


def _check_guards(_: Transaction, spec: ServiceSpec) -> None:
    if not (guards := list_guards(spec.Labels)):
        return
    try:
        parse_http_labels(spec.Labels)
    except InvalidSpec as error:
        raise guards[0].error(f"the gateway does not serve the service: {error.reason}") from None
    if port := _find_host_port(spec, spec):
        raise guards[0].error(
            f"port {port} is published with mode=host, which bypasses the gateway: publish it with "
            "mode=ingress"
        )
    if traefik_labels(spec.Labels) is not None:
        raise guards[0].error(
            "Traefik's requests bypass it: use a middleware of Traefik, or remove the service's "
            "traefik.* labels"
        )


def _check_redirects(_: Transaction, spec: ServiceSpec) -> None:
    if settings := http_settings(spec.Labels):
        parse_redirects(spec.Labels, settings.hosts)


def _check_headers(_: Transaction, spec: ServiceSpec) -> None:
    parse_response_headers(spec.Labels)


def _check_page(tx: Transaction, spec: ServiceSpec) -> None:
    load_page(tx, spec.Labels)


def _find_host_port(spec: ServiceSpec, tasks_spec: ServiceSpec) -> int:
    """Return an HTTP port of `spec` that the tasks of `tasks_spec` publish themselves, or 0."""
    ports = (port for port in _list_ports(tasks_spec) if port.PublishMode == PublishMode.HOST)
    return next((port.TargetPort for port in ports if _is_http(spec, port)), 0)


def _iter_exposure_warnings(spec: ServiceSpec) -> Iterator[str]:
    guards = list_guards(spec.Labels)
    others = [
        f"{port.TargetPort}/{port.Protocol or 'tcp'}"
        for port in _list_ports(spec)
        if not _is_http(spec, port)
    ]
    if guards and others:
        yield (
            f"label {guards[0]} guards only {HTTP_TARGET_PORT}, not the published "
            f"{', '.join(others[:_MAX_LISTED_PORTS])}"
        )
    if HTTP_BASIC_AUTH in guards and not any(
        label.is_set(spec.Labels) for label in (HTTP_CERTIFICATE, HTTP_TRUSTED_PROXIES)
    ):
        yield f"label {HTTP_BASIC_AUTH}: passwords travel unencrypted without {HTTP_CERTIFICATE}"


def _list_ports(spec: ServiceSpec) -> list[PortConfig]:
    return [*spec.EndpointSpec.Ports] if spec.EndpointSpec else []


def _is_http(spec: ServiceSpec, port: PortConfig) -> bool:
    return port.TargetPort in HTTP_TARGET_PORT.read(spec.Labels) and port.Protocol in ("", "tcp")
