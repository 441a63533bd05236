"""Compute the overlay networks that each node's HTTP gateway must join to reach its backends.

Host names and published ports are served on every node, so every gateway joins their networks. A
virtual IP (VIP) is served only on nodes with potential clients: a gateway joins the VIP's network
when the node gets its first container on it, and stays as long as the network has an HTTP service.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable

from msgspec import Struct

from manager.allocator.core.vips import list_service_networks
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.node import Node
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.rollouts import active_rollout, stable_service
from skep.api.labels.http import http_settings
from skep.api.node_networks import is_node_local
from skep.api.types.cluster_networks import PublishMode, ResolutionMode
from skep.api.types.services import ServiceSpec


def publishes_port(spec: ServiceSpec, target_ports: Collection[int]) -> bool:
    """Return whether a service publishes one of these TCP ports of its tasks on all nodes."""
    return any(
        port.TargetPort in target_ports
        and port.Protocol in ("", "tcp")
        and port.PublishMode != PublishMode.HOST
        for port in (spec.EndpointSpec.Ports if spec.EndpointSpec is not None else ())
    )


def is_reachable_by_gateway(spec: ServiceSpec) -> bool:
    """Return whether a service has a host name, a published HTTP port, or a VIP with that port."""
    settings = http_settings(spec.Labels)
    if settings is None:
        return False
    has_vip = spec.EndpointSpec is None or spec.EndpointSpec.Mode != ResolutionMode.DNSRR
    is_on_network = bool(list_service_networks(spec, ""))
    return (
        bool(settings.hosts) or publishes_port(spec, settings.ports) or (has_vip and is_on_network)
    )


def list_overlays(view: View | Transaction, spec: ServiceSpec) -> list[str]:
    """Return the ids of the networks in a service's spec that a gateway can join."""
    return [
        network_id
        for network_id in list_service_networks(spec, "")
        if (network := view.unfiltered.networks.get(network_id)) is None
        or not is_node_local(network.spec)
    ]


def select_host_route_network(view: View, service: Service, ingress_id: str) -> str:
    """Return the network on which gateways forward requests for a service's host names.

    Prefers a network of the service that its previous spec also has, so that both old and new tasks
    are reachable during an update. Falls back to the ingress network.
    """
    current = list_overlays(view, service.spec)
    rollout = active_rollout(view, service.id)
    previous_spec = (
        service.previous_spec if rollout is None else stable_service(view, service, rollout).spec
    )
    previous = current if previous_spec is None else list_service_networks(previous_spec, "")
    return min(
        current, key=lambda network_id: (network_id not in previous, network_id), default=ingress_id
    )


class _RequiredNetworks(Struct, frozen=True):
    """The networks on which a service needs a gateway: on all nodes, or on nodes with clients."""

    all_nodes: frozenset[str] = frozenset()
    client_nodes: frozenset[str] = frozenset()


class GatewayNetworks:
    """Tracks the networks on which services need gateways, with reference counts."""

    def __init__(self, ingress_id: str) -> None:
        self._ingress_id = ingress_id
        self._required: dict[str, _RequiredNetworks] = {}
        self._all_node_networks: Counter[str] = Counter()
        self._client_node_networks: Counter[str] = Counter()

    def record_service(self, view: View, service: Service, *, is_deleted: bool = False) -> bool:
        """Record a changed service; return whether the networks that need gateways have changed."""
        previous = self._required.pop(service.id, _RequiredNetworks())
        current = _RequiredNetworks() if is_deleted else self._compute_required(view, service)
        if current != _RequiredNetworks():
            self._required[service.id] = current
        if current == previous:
            return False
        has_changed = _recount(self._all_node_networks, previous.all_nodes, current.all_nodes)
        clients = self._client_node_networks
        return _recount(clients, previous.client_nodes, current.client_nodes) or has_changed

    def service_networks(self, service_id: str) -> frozenset[str]:
        """Return the networks on which a service needs gateways."""
        required = self._required.get(service_id, _RequiredNetworks())
        return required.all_nodes | required.client_nodes

    def is_client(self, task: Task) -> bool:
        """Return whether a task is on a network that has the VIP of an HTTP service."""
        return any(network.network_id in self._client_node_networks for network in task.networks)

    def node_networks(self, node: Node, tasks: Iterable[Task]) -> list[str]:
        """Return the networks that a node's gateway must join, given the node's live tasks."""
        network_ids = set(self._all_node_networks)
        if self._client_node_networks:
            local_networks = {network.network_id for task in tasks for network in task.networks}
            local_networks.update(network.network_id for network in node.gateway_networks)
            network_ids.update(self._client_node_networks.keys() & local_networks)
        return sorted(network_ids)

    def _compute_required(self, view: View, service: Service) -> _RequiredNetworks:
        # A removed service needs its gateways until its last task has finished its requests.
        settings = http_settings(service.spec.Labels)
        if settings is None:
            return _RequiredNetworks()
        all_nodes = (
            {select_host_route_network(view, service, self._ingress_id)}
            if settings.hosts
            else set()
        )
        if publishes_port(service.spec, settings.ports):
            all_nodes.add(self._ingress_id)
        vip_networks = {vip.NetworkID for vip in service.endpoint.VirtualIPs} - {self._ingress_id}
        return _RequiredNetworks(frozenset(all_nodes - {""}), frozenset(vip_networks))


def _recount(counts: Counter[str], old: frozenset[str], new: frozenset[str]) -> bool:
    """Update the reference counts; return whether any network became used or unused."""
    added, removed = new - old, old - new
    counts.update(added)
    counts.subtract(removed)
    unused = [network_id for network_id in removed if not counts[network_id]]
    for network_id in unused:
        del counts[network_id]
    return bool(unused) or any(counts[network_id] == 1 for network_id in added)
