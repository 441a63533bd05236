"""Warn about setups that bypass a rollout's canary weight (`share`), or that cause downtime."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from functools import cache
from typing import Final

from manager.allocator.core.vips import (
    get_network_attachments,
    is_on_ingress,
    list_service_networks,
)
from manager.gateway.core.traefik_options import ROUTER_OPTIONS, SERVICE_OPTIONS, translate
from manager.orchestrator.core.defaults import update_policy
from manager.orchestrator.core.overlap import (
    defaults_to_start_first,
    explain_conflict,
    find_exclusive_source,
)
from manager.orchestrator.core.replicated import get_replicas
from manager.reporting.finding import join_escaped_names
from manager.rollouts.core.policy import parse_rollout_policy
from manager.state.core.transaction import Transaction
from manager.state.objects.node import Node
from manager.state.objects.rollout import FULL_SHARE, Rollout
from manager.state.objects.service import Service
from manager.state.queries.node_status import is_up
from manager.state.queries.rollouts import active_rollout, find_started_rollout, stable_service
from skep.api.labels.http import http_settings
from skep.api.labels.table.http import HTTP_TARGET_PORT
from skep.api.labels.table.rollout_requests import ROLLOUT_COOKIE, ROLLOUT_HEADER
from skep.api.labels.table.rollouts import Strategy
from skep.api.labels.tasks import has_same_template
from skep.api.labels.traefik import HTTP_PROVIDER, TraefikLabels, traefik_labels
from skep.api.types.cluster_networks import EndpointSpec, PublishMode, ResolutionMode
from skep.api.types.networking.gateway import GatewayReport
from skep.api.types.nodes import NodeAvailability
from skep.api.types.services import ServiceSpec

_RELEASES_WITHOUT_GATEWAY: Final = ("0.1.", "0.2.")


def iter_canary_weight_warnings(
    tx: Transaction, service: Service, previous: Rollout | None
) -> Iterator[str]:
    """Yield a warning, with a remedy, for each reason why traffic will ignore the canary weight.

    previous: the service's latest rollout before this update, used to detect a newly started one.
    """
    rollout = find_started_rollout(tx, service.id, previous)
    if rollout is None:
        return
    spec, stable_spec = service.spec, stable_service(tx, service, rollout).spec
    if not rollout.is_global:  # in a global rollout, the weight also selects the nodes
        yield from _iter_host_port_warnings(tx, spec, stable_spec)
    traefik = traefik_labels(spec.Labels)
    if traefik is not None and traefik.uses_http_provider:
        yield from _iter_provider_warnings(spec, traefik)
    if http_settings(spec.Labels) is not None and (
        names := join_escaped_names(_list_nodes_without_gateway(tx.nodes))
    ):
        yield (
            f"the release of Skep on {names} has no gateway, so these nodes split traffic by "
            "connection, and canary analysis ignores their requests: upgrade them"
        )
    # Weights of 0 % and 100 % work for every kind of client.
    has_partial_weight = any(0 < step.share < FULL_SHARE for step in rollout.steps)
    if has_partial_weight:
        yield from _iter_client_warnings(spec, traefik)
    if has_partial_weight and (names := join_escaped_names(_find_dnsrr_clients(tx, service))):
        yield (
            f"tasks.{spec.Name} is used by {names}, whose requests will be split by the number of "
            f"tasks, not by the rollout's percentage: use the name {spec.Name} there, except for "
            "monitoring"
        )


def iter_outage_warnings(tx: Transaction, previous: ServiceSpec, service: Service) -> Iterator[str]:
    """Yield a warning if an update stops all tasks of an HTTP service, though they may overlap."""
    spec = service.spec
    if spec.Mode.Replicated is None or not get_replicas(spec) or not get_replicas(previous):
        return
    if parse_rollout_policy(spec).strategy is not Strategy.ROLLING:
        return
    is_http = HTTP_TARGET_PORT.is_set(spec.Labels) or traefik_labels(spec.Labels) is not None
    is_replacing = not has_same_template(previous, spec)
    policy = update_policy(spec, is_rollback=False)
    is_replacing_all = not 0 < policy.parallelism < get_replicas(spec)
    if not (is_http and is_replacing and is_replacing_all) or policy.is_start_first:
        return
    must_stop_first = explain_conflict(tx, service) or find_exclusive_source(tx, service)
    if not must_stop_first and not defaults_to_start_first(tx, service):
        yield (
            "requests will fail, because this update stops all tasks before it starts new ones: "
            "use --update-order start-first, or more replicas than --update-parallelism"
        )


def iter_gateway_warnings(
    tx: Transaction, service: Service, reports: Mapping[str, GatewayReport]
) -> Iterator[str]:
    """Yield a warning if a service is in a rollout while the gateway of a node has a problem."""
    if not HTTP_TARGET_PORT.is_set(service.spec.Labels) or active_rollout(tx, service.id) is None:
        return
    nodes = (tx.nodes.get(node_id) for node_id, report in reports.items() if report.problem)
    if names := join_escaped_names([node.display_name for node in nodes if node and is_up(node)]):
        yield (
            f"the gateway on {names} reports a problem, so traffic there may be split by "
            "connection instead of by request: run `skep doctor`"
        )


def _iter_client_warnings(spec: ServiceSpec, traefik: TraefikLabels | None) -> Iterator[str]:
    endpoint = spec.EndpointSpec or EndpointSpec()
    has_gateway = http_settings(spec.Labels) is not None
    port_hint = f"the label {HTTP_TARGET_PORT}=PORT"
    if traefik is not None and traefik.uses_http_provider:
        return
    if endpoint.Mode == ResolutionMode.DNSRR:
        yield (
            f"with the endpoint mode dnsrr, requests to the name {spec.Name} are split by the "
            "number of tasks, not by the rollout's percentage: use the endpoint mode vip"
        )
    elif traefik is not None and not traefik.has_lbswarm:
        yield (
            "Traefik's requests will be split by the number of tasks, not by the rollout's "
            f"percentage, and only after its next poll: add the label {traefik.lbswarm_label}=true"
            + ("" if has_gateway else f" and {port_hint}")
        )
    elif traefik is not None and not has_gateway:
        yield f"Traefik keeps its connections, and may never reach the new tasks: add {port_hint}"
    elif not has_gateway and (list_service_networks(spec, "") or is_on_ingress(spec)):
        yield (
            f"traffic is split by connection; to split HTTP and gRPC by request, add {port_hint}"
        )


def _iter_host_port_warnings(
    tx: Transaction, spec: ServiceSpec, stable_spec: ServiceSpec
) -> Iterator[str]:
    ports = _list_host_ports(spec)
    if not ports:
        return
    yield (
        "ports published with mode=host ignore the rollout's percentage, since each forwards to "
        "the task on its node, even at 0 %: publish them with mode=ingress"
    )
    has_port_conflict = any(
        port and (port, protocol) in _list_host_ports(stable_spec) for port, protocol in ports
    )
    node_count = sum(is_up(n) and n.spec.Availability != NodeAvailability.DRAIN for n in tx.nodes)
    required_nodes = 2 * get_replicas(spec)
    if has_port_conflict and node_count < required_nodes:
        yield (
            f"the rollout cannot reach 100 %: with mode=host, its old and new tasks need "
            f"{required_nodes} nodes, and the cluster has {node_count}: add nodes, or abort it and "
            "update with the label skep.rollout.strategy=rolling"
        )


def _list_host_ports(spec: ServiceSpec) -> list[tuple[int, str]]:
    ports = (spec.EndpointSpec or EndpointSpec()).Ports
    return [
        (port.PublishedPort, port.Protocol or "tcp")
        for port in ports
        if port.PublishMode == PublishMode.HOST
    ]


def _iter_provider_warnings(spec: ServiceSpec, traefik: TraefikLabels) -> Iterator[str]:
    """Yield warnings about labels that cannot be translated for Traefik's HTTP provider."""
    skipped = [
        f"traefik.http.services.{name}.{option}"
        for name, options in traefik.services.items()
        for option in translate(options, SERVICE_OPTIONS)[1]
    ]
    remedy = f"use {traefik.lbswarm_label}=true instead of {HTTP_PROVIDER}"
    if skipped:
        names = join_escaped_names(skipped)
        yield f"Traefik's HTTP provider does not get {names}: remove them, or {remedy}"
    if ROLLOUT_HEADER.name in spec.Labels or ROLLOUT_COOKIE.name in spec.Labels:
        for name, options in traefik.routers.items():
            missing = translate(options, ROUTER_OPTIONS)[1] or (
                [] if "rule" in options else ["rule"]
            )
            if missing and options.get("service", "").endswith(HTTP_PROVIDER):
                yield (
                    f"the router {join_escaped_names([name])} will not match the rollout's header "
                    f"or cookie, because Skep cannot copy its {join_escaped_names(missing)}: "
                    f"{remedy}"
                )
                return


def _list_nodes_without_gateway(nodes: Iterable[Node]) -> list[str]:
    return [
        node.display_name
        for node in nodes
        if is_up(node)
        and node.description.Engine.EngineVersion.startswith(_RELEASES_WITHOUT_GATEWAY)
    ]


def _find_dnsrr_clients(tx: Transaction, service: Service) -> list[str]:
    """Return the services on a shared network whose spec or configs mention `tasks.<service>`."""
    networks = set(list_service_networks(service.spec, ""))
    aliases = (
        alias for network in get_network_attachments(service.spec) for alias in network.Aliases
    )
    names = "|".join(map(re.escape, {service.spec.Name, *aliases}))
    pattern = re.compile(rf"tasks\.(?:{names})(?![\w-])".encode())

    @cache
    def is_in_config(config_id: str) -> bool:
        config = tx.configs.get(config_id)
        return bool(config and pattern.search(config.spec.Data))

    clients = []
    for other in tx.services:
        container = other.spec.TaskTemplate.ContainerSpec
        if other.id == service.id or other.is_removed or container is None:
            continue
        if networks.isdisjoint(list_service_networks(other.spec, "")):
            continue
        texts = [*container.Command, *container.Args, *container.Env, *other.spec.Labels.values()]
        if pattern.search("\n".join(texts).encode()) or any(
            is_in_config(reference.ConfigID) for reference in container.Configs
        ):
            clients.append(other.spec.Name)
    return clients
