"""Admission checks for HTTP routes: reject invalid labels, and host name or port conflicts."""

from __future__ import annotations

from collections.abc import Iterator

from manager.allocator.core.gateway_networks import list_overlays
from manager.allocator.core.vips import get_network_attachments, is_on_ingress
from manager.state.core.endpoint_keys import ANY_HOST_KEY, format_host_key, list_port_keys
from manager.state.core.node_local import NODE_LOCAL_NETWORKS
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.queries.rollouts import active_rollout, stable_service
from manager.state.queries.specs_in_use import find_services_by_endpoint, specs_in_use
from skep.api.errors import Conflict
from skep.api.labels.certificate import list_host_names, parse_certificate_label
from skep.api.labels.http import http_settings, parse_http_labels
from skep.api.labels.ingress import health_ports
from skep.api.labels.table.http import HTTP_HOST, HTTP_TARGET_PORT
from skep.api.labels.tasks import has_same_template
from skep.api.types.networking.gateway import HTTP_PORT, HTTPS_PORT
from skep.api.types.services import ServiceSpec

_NEEDS_OVERLAY_REASON = "the gateway reaches tasks on overlay networks only"
_ROLLING_UPDATE_HINT = "make this change with the label skep.rollout.strategy=rolling"


class HostTaken(Conflict):
    """Another service already uses the host name and path."""

    def __init__(self, host: str, service: str) -> None:
        super().__init__(
            f"host {host} is already in use by service '{service}': "
            f"choose another name or path in {HTTP_HOST}, or remove it there first"
        )


class GatewayPortTaken(Conflict):
    """A published port conflicts with port 80 or 443, on which the gateway serves host names."""

    def __init__(self, port: int, publisher: str, host_service: str) -> None:
        super().__init__(
            f"service '{publisher}' cannot publish port {port} while service '{host_service}' has "
            f"the label {HTTP_HOST}: host names are served on ports {HTTP_PORT} and {HTTPS_PORT} "
            "of every node"
        )


def check_http_labels(spec: ServiceSpec) -> None:
    """Validate the `skep.http.*` labels. Errors: InvalidSpec."""
    settings = parse_http_labels(spec.Labels)
    if settings is None:
        return
    parse_certificate_label(spec.Labels)
    if any(config.Target in NODE_LOCAL_NETWORKS for config in get_network_attachments(spec)):
        raise HTTP_TARGET_PORT.error(_NEEDS_OVERLAY_REASON)


def admit_route_change(tx: Transaction, previous_spec: ServiceSpec, service: Service) -> list[str]:
    """Reject a route change that makes a rollout's stable tasks unreachable; return warnings.

    Errors:  InvalidSpec.
    """
    previous, current = http_settings(previous_spec.Labels), http_settings(service.spec.Labels)
    if current is None:
        return []
    rollout = active_rollout(tx, service.id)
    if rollout is not None and current.hosts:
        _check_common_network(
            previous_spec, stable_service(tx, service, rollout).spec, service.spec
        )
    if previous is None or has_same_template(previous_spec, service.spec):
        return []
    new_port = next((port for port in current.ports if port not in previous.ports), None)
    if new_port is None:
        return []
    if rollout is not None:
        reason = (
            f"change it from {previous.port} to {new_port}, because the old tasks still need it"
        )
        if previous.port in current.ports:
            reason = f"add the port {new_port}, because the old tasks would get its requests too"
        raise HTTP_TARGET_PORT.error(
            f"a canary or blue-green rollout cannot {reason}: {_ROLLING_UPDATE_HINT}"
        )
    return [
        f"label {HTTP_TARGET_PORT}: requests go to port {new_port} at once; "
        "they can fail at old tasks that do not listen there, until these are replaced"
    ]


def _check_common_network(
    previous_spec: ServiceSpec, stable: ServiceSpec, canary: ServiceSpec
) -> None:
    """Reject host names if a rollout's stable and canary tasks have no network in common."""
    if not get_network_attachments(stable) and (
        get_network_attachments(canary) or not is_on_ingress(previous_spec)
    ):
        raise HTTP_HOST.error(
            "the old tasks of a canary or blue-green rollout would not be on the network over "
            f"which gateways reach the service: {_ROLLING_UPDATE_HINT}",
        )


def check_hosts(tx: Transaction, spec: ServiceSpec, service_id: str) -> None:
    """Reject a spec with a host name conflict, or with a conflict on port 80 or 443.

    Errors:  Conflict; InvalidSpec if the gateway cannot join any of the service's networks.
    """
    if (
        HTTP_TARGET_PORT.is_set(spec.Labels)
        and get_network_attachments(spec)
        and not list_overlays(tx, spec)
    ):
        raise HTTP_TARGET_PORT.error(_NEEDS_OVERLAY_REASON)
    hosts, ports = get_host_paths(spec), _find_conflicting_ports(spec)
    if hosts and ports:
        raise GatewayPortTaken(ports[0], spec.Name, spec.Name)
    if not hosts and not ports:
        return
    keys = [*map(format_host_key, list_host_names(spec.Labels))]
    keys += list_port_keys((HTTP_PORT, HTTPS_PORT)) if hosts else [ANY_HOST_KEY]
    for other, other_spec in _iter_other_specs(tx, keys, service_id):
        other_hosts = get_host_paths(other_spec)
        if conflicting_hosts := hosts & other_hosts:
            raise HostTaken(min(conflicting_hosts), other.spec.Name)
        if ports and other_hosts:
            raise GatewayPortTaken(ports[0], spec.Name, other.spec.Name)
        if hosts and (other_ports := _find_conflicting_ports(other_spec)):
            raise GatewayPortTaken(other_ports[0], other.spec.Name, spec.Name)


def _iter_other_specs(
    tx: Transaction, keys: list[str], service_id: str
) -> Iterator[tuple[Service, ServiceSpec]]:
    """Yield the current and rollback specs of other services with these endpoint keys."""
    for other in find_services_by_endpoint(tx, keys, service_id):
        for spec in specs_in_use(tx, other):
            yield other, spec


def get_host_paths(spec: ServiceSpec) -> set[str]:
    """Return each of a spec's host rules as `NAME/PATH`."""
    settings = http_settings(spec.Labels)
    return set() if settings is None else {rule.name + rule.path for rule in settings.hosts}


def _find_conflicting_ports(spec: ServiceSpec) -> list[int]:
    """Return the published TCP ports that the gateway needs for host names (80 and 443)."""
    ports = [*(spec.EndpointSpec.Ports if spec.EndpointSpec else ()), *health_ports(spec)]
    return [
        port.PublishedPort
        for port in ports
        if port.PublishedPort in (HTTP_PORT, HTTPS_PORT) and port.Protocol in ("", "tcp")
    ]
