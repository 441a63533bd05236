"""Build the HTTP gateway's configuration (a route) for a service on one of its networks."""

from __future__ import annotations

from collections.abc import Collection

from msgspec.structs import replace

from manager.allocator.core.gateway_networks import publishes_port, select_host_route_network
from manager.gateway.core.ca_labels import get_swarm_labels
from manager.gateway.core.certificates import with_certificates
from manager.gateway.core.listeners import read_listener_settings
from manager.gateway.core.options import build_options
from manager.rollouts.core.changes import split_canary_and_stable
from manager.rollouts.core.traffic import build_split, effective_share
from manager.state.core.query import View
from manager.state.objects.network import Network
from manager.state.objects.service import Service
from manager.state.queries.compatibility import is_change_disabled
from manager.state.queries.rollouts import active_rollout
from skep.api.behavior_changes.v0_4 import HTTP_RETRIES
from skep.api.behavior_changes.v0_6 import BROKEN_RESPONSES, PAGE_ASSETS
from skep.api.labels.autoscale import get_policy
from skep.api.labels.http import http_settings
from skep.api.labels.table.rollout_requests import keeps_assets
from skep.api.types.networking.gateway import HttpRoute, Split


def build_route(
    view: View, service: Service, network: Network, targets: Collection[str]
) -> HttpRoute | None:
    """Return a service's route on a network; None if the gateway does not serve it there.

    `targets` are the ids of the service's backend tasks on that network.
    """
    settings = http_settings(service.spec.Labels)
    if settings is None:
        return None
    is_ingress = network.spec.Ingress
    ingress_id = network.id if is_ingress else ""
    has_hosts = (
        bool(settings.hosts) and select_host_route_network(view, service, ingress_id) == network.id
    )
    if is_ingress and not has_hosts and not publishes_port(service.spec, settings.ports):
        return None
    policy = get_policy(service.spec)
    repeats_requests = settings.repeats_requests
    if repeats_requests is None:
        repeats_requests = not is_change_disabled(view, HTTP_RETRIES)
    route = HttpRoute(
        port=settings.port,
        extra_ports=settings.extra_ports,
        is_sticky=settings.is_sticky,
        allows_plain_http=settings.allows_plain_http,
        protocol=settings.protocol,
        split=_build_split(view, service, targets),
        trusted_proxies=settings.trusted_proxies,
        is_counted=policy is not None and bool(policy.requests_per_s),
        waits_for_task=policy is not None and policy.wakes_on_request,
        repeats_requests=repeats_requests,
        counts_broken_responses=not is_change_disabled(view, BROKEN_RESPONSES),
    )
    if is_ingress or has_hosts:  # other routes serve only containers, which options do not affect
        route = replace(route, options=build_options(view, service.spec.Labels))
    if not has_hosts:
        return route
    listener = read_listener_settings(get_swarm_labels(view))
    return with_certificates(view, replace(route, hosts=settings.hosts, listener=listener))


def _build_split(view: View, service: Service, targets: Collection[str]) -> Split | None:
    """Return the traffic split between canary and stable tasks; None outside a rollout."""
    rollout = active_rollout(view, service.id)
    if rollout is None:
        return None
    canary_tasks, _ = split_canary_and_stable(view, service)
    canary_ids = [task.id for task in canary_tasks if task.id in targets]
    canary_weight = effective_share(rollout, len(targets) - len(canary_ids))
    labels = service.spec.Labels
    return replace(
        build_split(rollout, labels, canary_ids),
        share=canary_weight,
        keeps_assets=keeps_assets(labels) and not is_change_disabled(view, PAGE_ASSETS),
    )
