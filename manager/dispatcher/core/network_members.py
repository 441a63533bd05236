"""Build the overlay state that nodes receive: members, and services with their target weights.

A *member* is a task, node or HTTP gateway with an address on a network. A *target* is a task that
its service's load balancer may send connections to (`state/queries/targets.py`). With
`skep.dns.early`, starting tasks serve as targets while a service has no healthy task.

A rollout's canary weight reaches the nodes through `build_overlay_service`, which puts each
target's weight (see `rollouts/core/traffic.py`) into `OverlayService.targets`, and the weights for
the HTTP gateway into `OverlayService.http`. overlay_networks.py publishes the result to the nodes.
"""

from __future__ import annotations

from collections.abc import Iterable

from manager.allocator.core.ports import map_port_subnets
from manager.allocator.core.vips import get_network_attachments, group_vip_addresses
from manager.dispatcher.core.member_names import get_primary_names, has_slot_names, list_dns_names
from manager.dispatcher.core.port_moves import select_targets, with_former_ports
from manager.gateway.core.routes import build_route
from manager.rollouts.core.traffic import (
    compute_drain_s,
    compute_target_weights,
    get_side_name_and_tasks,
    split_side_id,
)
from manager.state.core.query import View
from manager.state.objects.network import Network
from manager.state.objects.node import Node
from manager.state.objects.owners import get_owner
from manager.state.objects.service import Service
from manager.state.objects.task import Task, TaskNetwork
from manager.state.queries.node_status import is_up, may_get_traffic
from manager.state.queries.replication import find_serving_primary, is_replication_group
from manager.state.queries.rollouts import active_rollout
from manager.state.queries.scopes import find_hidden_alias, get_short_name
from manager.state.queries.targets import is_live_task
from skep.api.labels.ingress import health_port, is_local_only
from skep.api.labels.replication import has_role_probe
from skep.api.labels.table.http import HTTP_TARGET_PORT
from skep.api.labels.table.networks import DNS_EARLY
from skep.api.types.cluster_networks import PortConfig, PublishMode
from skep.api.types.networking.gateway import gateway_id
from skep.api.types.networking.overlay import Member, OverlayGroup, OverlayService, canary_side_id
from skep.api.types.tasks import TaskState


def has_early_targets(service: Service | None, network: Network) -> bool:
    """Return whether a service's starting tasks get its connections while no task is healthy.

    Published ports and the gateway still wait for a healthy task.
    """
    return (
        service is not None
        and DNS_EARLY.read(service.spec.Labels)
        and not network.spec.Ingress
        and not HTTP_TARGET_PORT.is_set(service.spec.Labels)
    )


def is_starting(task: Task) -> bool:
    """Return whether a task's container is starting, or has yet to pass its health check."""
    return task.status.State is TaskState.STARTING and task.desired_state <= TaskState.COMPLETE


def list_early_targets(view: View, service: Service, network_id: str) -> list[Task]:
    """Return the starting tasks of a service on a network, sorted by id."""
    return [
        task
        for task in sorted(view.tasks.by(service=service.id), key=lambda task: task.id)
        if is_starting(task)
        and any(network.network_id == network_id for network in task.networks)
        and is_up(node := view.nodes.get(task.node_id))
        and may_get_traffic(node)
    ]


def build_network_member(view: View, network_id: str, member_id: str) -> Member | None:
    """Return the member for a task, node or gateway id, or None if it is not on the network."""
    task = view.tasks.get(member_id)
    if task is not None:
        node = view.nodes.get(task.node_id)
        if node is None or not is_live_task(task):
            return None
        network = view.networks.get(network_id)
        # Every node receives the ingress network's members, and DNS never uses them: omit names.
        is_ingress = network is not None and network.spec.Ingress
        names = (
            get_primary_names(task, network_id)
            if is_ingress
            else list_dns_names(task, network_id, node)
        )
        if has_slot_names(task) and (
            alias := find_hidden_alias(view, view.services.get(task.service_id), network)
        ):
            names = tuple(name for name in names if name != f"{alias}-{task.slot}")
        return _build_member(task.id, names, task.networks, network_id, node)
    node = view.nodes.get(member_id.removesuffix(gateway_id("")))
    if node is None:
        return None
    attachments = node.networks if member_id == node.id else node.gateway_networks
    return _build_member(member_id, (), attachments, network_id, node)


def build_overlay_service(
    view: View, network: Network, endpoint_id: str, tasks: list[Task]
) -> OverlayService | None:
    """Return a service with its VIPs and weighted targets; None if it is not on the network.

    `endpoint_id` identifies a service, or one *side* of its rollout: the canary or stable tasks.
    `tasks` are the service's targets on the network, sorted by id.
    """
    service_id, side = split_side_id(endpoint_id)
    service = view.services.get(service_id)
    if service is None or service.is_removed:
        return None
    if side:
        # Nodes need the list of canary tasks to preserve the canary's share of traffic when they
        # drop unreachable targets.
        is_needed = not network.spec.Ingress or endpoint_id == canary_side_id(service_id)
        return (
            _build_dns_only_service(view, service, network, endpoint_id, tasks)
            if is_needed
            else None
        )
    is_ingress, has_rollout = network.spec.Ingress, active_rollout(view, service.id) is not None
    group = _build_group(view, service, network.id, tasks)
    # A group's target port moves with its primary.
    serving = [view.tasks.require(group.primary_id)] if group and group.primary_id else tasks
    serving, former = select_targets(
        view, service, serving, is_ingress=is_ingress, has_rollout=has_rollout
    )
    tasks = tasks if group else serving
    targets = compute_target_weights(view, service, tasks)
    if not targets and has_early_targets(service, network):
        targets = {task.id: 1 for task in list_early_targets(view, service, network.id)}
    addresses = group_vip_addresses(service.endpoint.VirtualIPs).get(network.id, ())
    route = build_route(view, service, network, targets)
    if not targets and not addresses and (route is None or not route.hosts):
        return None
    overlay_service = OverlayService(
        id=service.id,
        names=(service.spec.Name, *_iter_aliases(view, service, network)),
        addresses=addresses,
        targets=targets,
        ports=tuple(_iter_ingress_ports(service)) if is_ingress else (),
        port_subnets=map_port_subnets(service) if is_ingress else {},
        is_local_only=is_local_only(service.spec),
        health_port=health_port(service.spec) if is_ingress else 0,
        http=route,
        group=group,
        drain_s=compute_drain_s(view, service) if has_rollout else 0,
    )
    return with_former_ports(overlay_service, former) if former else overlay_service


def _build_group(
    view: View, service: Service, network_id: str, targets: list[Task]
) -> OverlayGroup | None:
    """Return a service's replication group, which lasts until its last member is replaced.

    A member is listed before it is healthy: it may become the primary while no manager answers.
    """
    probed = [task for task in targets if has_role_probe(task.service_labels)]
    if not probed and not is_replication_group(service.spec):
        return None
    member_ids = sorted(
        task.id
        for task in view.tasks.by(service=service.id)
        if is_live_task(task)
        and has_role_probe(task.service_labels)
        and view.nodes.get(task.node_id) is not None
        and any(network.network_id == network_id for network in task.networks)
    )
    primary = find_serving_primary(view, probed)
    return OverlayGroup(tuple(member_ids), primary.id if primary else "")


def _build_dns_only_service(
    view: View, service: Service, network: Network, endpoint_id: str, targets: list[Task]
) -> OverlayService | None:
    """Return a DNS-only service that resolves to the canary or the stable tasks."""
    name, tasks = get_side_name_and_tasks(view, service, split_side_id(endpoint_id)[1], targets)
    if not tasks:
        return None
    # The short name must not take traffic from a namesake, in this stack or on a shared network.
    stack = get_owner(service)
    alias = get_short_name(name, stack) if get_owner(network) == stack else ""
    is_free = alias and not any(
        other.spec.Name == name or alias in _iter_aliases(view, other, network)
        for other in view.services.by(owner=stack)
    )
    names = (name, alias) if is_free else (name,)
    return OverlayService(id=endpoint_id, names=names, targets={task.id: 1 for task in tasks})


def _build_member(
    member_id: str,
    names: tuple[str, ...],
    attachments: Iterable[TaskNetwork],
    network_id: str,
    node: Node,
) -> Member | None:
    addresses = tuple(
        address.partition("/")[0]
        for attachment in attachments
        if attachment.network_id == network_id
        for address in attachment.addresses
    )
    if not addresses:
        return None
    return Member(
        id=member_id,
        names=names,
        addresses=addresses,
        node_id=node.id,
        node_address=node.data_path_address,
    )


def _iter_aliases(view: View, service: Service, network: Network) -> Iterable[str]:
    hidden_alias = find_hidden_alias(view, service, network)
    return (
        alias
        for config in get_network_attachments(service.spec)
        if config.Target == network.id
        for alias in config.Aliases
        if alias != hidden_alias
    )


def _iter_ingress_ports(service: Service) -> Iterable[PortConfig]:
    return (
        port
        for port in service.endpoint.Ports
        if port.PublishMode != PublishMode.HOST and port.PublishedPort
    )
