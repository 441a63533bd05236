"""Check that clients cannot bypass a service's guards, and keep the guards across a rollback.

A *guard* keeps clients out: a password, a list of allowed addresses, or maintenance.
"""

from __future__ import annotations

from ipaddress import ip_network
from typing import Any

from msgspec.structs import replace

from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.http import parse_http_labels
from skep.api.labels.http_options import list_guards
from skep.api.labels.row import Label, Labels
from skep.api.labels.table.http import HTTP_TARGET_PORT, HTTP_TRUSTED_PROXIES
from skep.api.labels.table.http_options import (
    HTTP_ALLOW_PREFLIGHT,
    HTTP_ALLOWED_ADDRESSES,
    HTTP_BASIC_AUTH,
    HTTP_MAINTENANCE,
    MAINTENANCE_ALLOWED_ADDRESSES,
)
from skep.api.labels.traefik import traefik_labels
from skep.api.types.cluster_networks import PortConfig, PublishMode
from skep.api.types.services import ServiceSpec


def check_guards(spec: ServiceSpec) -> None:
    """Reject a guard that outside clients could bypass. Errors: InvalidSpec."""
    if not (guards := list_guards(spec.Labels)):
        return
    try:
        parse_http_labels(spec.Labels)
    except InvalidSpec as error:
        raise guards[0].error(f"the gateway does not serve the service: {error.reason}") from None
    if port := find_host_port(spec, spec):
        raise guards[0].error(
            f"port {port} is published with mode=host, which bypasses the gateway: publish it with "
            "mode=ingress"
        )
    if traefik_labels(spec.Labels) is not None:
        raise guards[0].error(
            "Traefik's requests bypass it: use a middleware of Traefik, or remove the service's "
            "traefik.* labels"
        )


def keep_guards(present: ServiceSpec, earlier: ServiceSpec) -> ServiceSpec:
    """Return the spec `earlier` with the guards of both specs, so that it admits no new client.

    If both have a guard, the present one stays, unless the earlier list is part of the present one.
    Errors:  InvalidSpec, if clients could bypass the guards of the result.
    """
    if not (guards := list_guards(present.Labels)):
        return earlier
    labels = earlier.Labels
    for guard in guards:
        if guard is not HTTP_ALLOWED_ADDRESSES or not _has_narrower_list(labels, present.Labels):
            labels = copy_guard(guard, present.Labels, labels)
    kept = replace(earlier, Labels=labels | _extend_ports(present, earlier))
    if kept != earlier:
        check_guards(kept)
    return kept


def copy_guard(guard: Label[Any], source: Labels, target: Labels) -> dict[str, str]:
    """Return `target` with one guard as `source` has it, and with the labels that modify it."""
    replaced = {*_select_guard(guard, target)} - {HTTP_TRUSTED_PROXIES.name}
    if _judges_addresses(guard, source):
        replaced.add(HTTP_TRUSTED_PROXIES.name)
    others = {key: text for key, text in target.items() if key not in replaced}
    return others | _select_guard(guard, source)


def describe_kept_guards(present: Labels, earlier: Labels, restored: Labels) -> list[str]:
    """Describe the guards that a rollback has not undone, and the guards that it brings back."""
    guards = list_guards(restored)
    kept = [g for g in guards if _select_guard(g, restored) != _select_guard(g, earlier)]
    returned = [guard for guard in guards if guard not in list_guards(present)]
    return [
        f"clients are {adverb} kept out by {', '.join(map(str, labels))}{cause}"
        for adverb, labels, cause in (
            ("still", kept, ", since guards are not rolled back"),
            ("again", returned, ""),
        )
        if labels
    ]


def select_guard_labels(labels: Labels) -> dict[str, str]:
    """Return the labels of all guards, with the labels that modify them."""
    return {k: v for guard in list_guards(labels) for k, v in _select_guard(guard, labels).items()}


def find_host_port(spec: ServiceSpec, tasks_spec: ServiceSpec) -> int:
    """Return an HTTP port of `spec` that the tasks of `tasks_spec` publish themselves, or 0."""
    ports = (port for port in list_ports(tasks_spec) if port.PublishMode == PublishMode.HOST)
    return next((port.TargetPort for port in ports if is_http(spec, port)), 0)


def list_ports(spec: ServiceSpec) -> list[PortConfig]:
    """Return the ports that a service publishes."""
    return [*spec.EndpointSpec.Ports] if spec.EndpointSpec else []


def is_http(spec: ServiceSpec, port: PortConfig) -> bool:
    """Return whether a published port leads to an HTTP port of `spec`."""
    return port.TargetPort in HTTP_TARGET_PORT.read(spec.Labels) and _is_tcp(port)


def _is_tcp(port: PortConfig) -> bool:
    return port.Protocol in ("", "tcp")


def _select_guard(guard: Label[Any], labels: Labels) -> dict[str, str]:
    names = {guard.name}
    if guard is HTTP_BASIC_AUTH:
        names.add(HTTP_ALLOW_PREFLIGHT.name)
    if _judges_addresses(guard, labels):
        names.add(HTTP_TRUSTED_PROXIES.name)  # it decides which address is the client's
    return {k: v for k, v in labels.items() if k in names or k.startswith(f"{guard.name}.")}


def _judges_addresses(guard: Label[Any], labels: Labels) -> bool:
    has_exceptions = guard is HTTP_MAINTENANCE and MAINTENANCE_ALLOWED_ADDRESSES.is_set(labels)
    return guard is HTTP_ALLOWED_ADDRESSES or has_exceptions


def _has_narrower_list(earlier: Labels, present: Labels) -> bool:
    """Return whether the earlier list of addresses admits only clients of the present list."""
    inner, outer = ([*map(ip_network, HTTP_ALLOWED_ADDRESSES.read(x))] for x in (earlier, present))
    return (
        bool(inner)
        and HTTP_TRUSTED_PROXIES.read(earlier) == HTTP_TRUSTED_PROXIES.read(present)
        and all(any(a[0] in b and a[-1] in b for b in outer) for a in inner)
    )


def _extend_ports(present: ServiceSpec, earlier: ServiceSpec) -> dict[str, str]:
    """Return the port label under which all published ports stay guarded; {} for no change."""
    guarded = {port.PublishedPort for port in list_ports(present) if is_http(present, port)} - {0}
    needed = [
        port.TargetPort
        for port in list_ports(earlier)
        if is_http(present, port) or (port.PublishedPort in guarded and _is_tcp(port))
    ]
    own = HTTP_TARGET_PORT.read(earlier.Labels)
    ports = tuple(dict.fromkeys([*own, *needed])) or HTTP_TARGET_PORT.read(present.Labels)
    return {} if ports == own else {HTTP_TARGET_PORT.name: ",".join(map(str, ports))}
