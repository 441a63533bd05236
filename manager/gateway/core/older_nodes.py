"""Name the nodes whose release lacks a setting of the gateway that is in use.

Such a node ignores most new settings. It gets no route at all for a service with a host name on an
extra port, since it would send that name to the main port.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator

from manager.gateway.core.ca_labels import get_swarm_labels
from manager.gateway.core.listeners import read_listener_settings
from manager.reporting.finding import join_escaped_names
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.node import Node
from manager.state.objects.service import Service
from manager.state.queries.node_release import has_engine_0_4, has_engine_0_5
from manager.state.queries.node_status import is_up
from skep.api.labels.http import http_settings
from skep.api.labels.http_options import list_guards
from skep.api.labels.registry import list_labels
from skep.api.labels.table.http import HTTP_HOST, HTTP_HTTPS_REDIRECT, HTTP_STICKY, HTTP_TARGET_PORT
from skep.api.labels.table.http_options import HTTP_ALLOW_PREFLIGHT, HTTP_MAINTENANCE, HTTP_OPTIONS
from skep.api.labels.table.listeners import LISTENERS
from skep.api.types.networking.gateway import ListenerSettings
from skep.api.types.nodes import has_engine
from skep.api.types.services import ServiceSpec


def admit_for_older_nodes(
    tx: Transaction, spec: ServiceSpec, previous: ServiceSpec | None = None
) -> list[str]:
    """Reject a first host name on an extra port while a node cannot serve it; return warnings.

    Errors:  InvalidSpec.
    """
    effects = _list_effects(spec)
    if not effects or not (names := _format_older_nodes(tx)):
        return _check_preflight(tx, spec)
    if _has_host_on_extra_port(spec) and not (previous and _has_host_on_extra_port(previous)):
        raise HTTP_HOST.error(
            f"the release of Skep on {names} cannot send a host name to another port: "
            "upgrade these nodes first"
        )
    return [_describe(names, effect) for effect in effects]


def iter_older_node_problems(view: View, services: Iterable[Service]) -> Iterator[str]:
    """Yield a problem for each setting of the swarm or of `services` that a node ignores."""
    if not (names := _format_older_nodes(view)):
        for spec in (service.spec for service in services):
            yield from (f"service {spec.Name}: {text}" for text in _check_preflight(view, spec))
        return
    if read_listener_settings(get_swarm_labels(view)) != ListenerSettings():
        yield _describe(names, f"ignores the swarm's labels {LISTENERS.prefix}…")
    for service in services:
        for effect in _list_effects(service.spec):
            yield f"service {service.spec.Name}: {_describe(names, effect)}"


def _check_preflight(state: View | Transaction, spec: ServiceSpec) -> list[str]:
    names = HTTP_ALLOW_PREFLIGHT.read(spec.Labels) and _format_older_nodes(state, has_engine_0_5)
    return [_describe(names, f"ignores the label {HTTP_ALLOW_PREFLIGHT}")] if names else []


def _list_effects(spec: ServiceSpec) -> list[str]:
    if (settings := http_settings(spec.Labels)) is None:
        return []
    if _has_host_on_extra_port(spec):
        return ["serves none of the service's host names, because one of them names a port"]
    if guards := list_guards(spec.Labels):
        return [f"cannot enforce {guards[0]}, and closes the service's host names and HTTP ports"]
    options = (label for label in list_labels(HTTP_OPTIONS) if label.select(spec.Labels))
    effects = {
        **{
            f"ignores the label {label}": not label.name.startswith(HTTP_MAINTENANCE.name)
            for label in options
        },
        f"balances only the first port in {HTTP_TARGET_PORT} by request": settings.extra_ports,
        f"ignores the label {HTTP_STICKY}": settings.is_sticky,
        f"ignores the label {HTTP_HTTPS_REDIRECT}": settings.allows_plain_http,
    }
    return [effect for effect, is_used in effects.items() if is_used]


def _has_host_on_extra_port(spec: ServiceSpec) -> bool:
    settings = http_settings(spec.Labels)
    return settings is not None and any(rule.port for rule in settings.hosts)


def _format_older_nodes(
    state: View | Transaction, is_current: Callable[[Node], bool] = has_engine_0_4
) -> str:
    return join_escaped_names(
        [
            node.display_name
            for node in state.unfiltered.nodes
            if is_up(node)
            and node.description.Engine.EngineVersion
            and has_engine(node.description)
            and not is_current(node)
        ]
    )


def _describe(names: str, effect: str) -> str:
    return f"the release of Skep on {names} {effect}: upgrade these nodes"
