"""The networks that each node's gateway joins, so that it reaches the tasks of its routes.

Host names and published ports are served on every node, so every gateway joins their networks.
A virtual address is served where its clients are: a gateway joins its network with the node's
first container on it, and stays while the network has an HTTP service.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from msgspec import Struct

from api.types.cluster_networks import PublishMode
from api.types.services import ServiceSpec
from manager.core.allocator.vips import networks_of
from manager.core.objects.node import Node
from manager.core.objects.service import Service
from manager.core.objects.task import Task
from manager.core.rollout.changes import active_rollout, stable_service
from manager.core.store.query import View
from manager.gateway.core.labels import http_settings


def publishes_port(spec: ServiceSpec, target_port: int) -> bool:
    """Return whether a service publishes a TCP port of its tasks on all nodes."""
    return any(
        port.TargetPort == target_port
        and port.Protocol in ("", "tcp")
        and port.PublishMode != PublishMode.HOST
        for port in (spec.EndpointSpec.Ports if spec.EndpointSpec is not None else ())
    )


def host_network(view: View, service: Service, ingress_id: str) -> str:
    """Return the network over which requests for a service's host names reach its tasks.

    It is one of the service's own, if possible one that the tasks from before an update have too.
    """
    own = networks_of(service.spec, "")
    rollout = active_rollout(view, service.id)
    old = service.previous_spec if rollout is None else stable_service(view, service, rollout).spec
    earlier = own if old is None else networks_of(old, "")
    return min(
        own, key=lambda network_id: (network_id not in earlier, network_id), default=ingress_id
    )


class _RequiredNetworks(Struct, frozen=True):
    everywhere: frozenset[str] = frozenset()
    near_clients: frozenset[str] = frozenset()


class GatewayNetworks:
    """The networks that the services need gateways on."""

    def __init__(self, view: View, ingress_id: str) -> None:
        self._ingress_id = ingress_id
        self._required: dict[str, _RequiredNetworks] = {}
        self._everywhere: Counter[str] = Counter()
        self._near_clients: Counter[str] = Counter()
        for service in view.services:
            self.record_service(view, service)

    def record_service(self, view: View, service: Service, *, is_deleted: bool = False) -> bool:
        """Record a changed service; return whether its required networks have changed."""
        before = self._required.pop(service.id, _RequiredNetworks())
        after = _RequiredNetworks() if is_deleted else self._compute_required(view, service)
        if after != _RequiredNetworks():
            self._required[service.id] = after
        if after == before:
            return False
        self._everywhere.update(after.everywhere)
        self._everywhere -= Counter(before.everywhere)
        self._near_clients.update(after.near_clients)
        self._near_clients -= Counter(before.near_clients)
        return True

    def of_service(self, service_id: str) -> frozenset[str]:
        """Return the networks on which a service needs gateways."""
        required = self._required.get(service_id, _RequiredNetworks())
        return required.everywhere | required.near_clients

    def is_client(self, task: Task) -> bool:
        """Return whether a task is on a network with the virtual address of an HTTP service."""
        return any(network.network_id in self._near_clients for network in task.networks)

    def of_node(self, node: Node, members: Iterable[Task]) -> list[str]:
        """Return the networks of a node's gateway; `members` are the node's live tasks."""
        network_ids = set(self._everywhere)
        if self._near_clients:
            present = {network.network_id for task in members for network in task.networks}
            present.update(network.network_id for network in node.gateway_networks)
            network_ids.update(
                network_id for network_id in present if network_id in self._near_clients
            )
        return sorted(network_ids)

    def _compute_required(self, view: View, service: Service) -> _RequiredNetworks:
        # A removed service needs its gateways until its last task has finished its requests.
        settings = http_settings(service.spec.Labels)
        if settings is None:
            return _RequiredNetworks()
        everywhere = {host_network(view, service, self._ingress_id)} if settings.hosts else set()
        if publishes_port(service.spec, settings.port):
            everywhere.add(self._ingress_id)
        vip_networks = {vip.NetworkID for vip in service.endpoint.VirtualIPs} - {self._ingress_id}
        return _RequiredNetworks(frozenset(everywhere - {""}), frozenset(vip_networks))
