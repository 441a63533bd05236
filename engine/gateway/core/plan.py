"""Derive the proxy's routes, with their VIPs and published ports, from overlay services."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from ipaddress import ip_address, ip_network

from msgspec import Struct
from msgspec.structs import replace

from engine.gateway.core.route import ProxyRoute
from engine.overlay.core.port_subnets import SubnetsByPort
from skep.api.addresses import get_ip_version
from skep.api.types.networking.gateway import HttpRoute, gateway_id
from skep.api.types.networking.overlay import Member, OverlayService, OverlayUpdate

AddressesByNetwork = Mapping[str, tuple[str, ...]]
"""The gateway's addresses by network id."""


class GatewayEndpoint(Struct, frozen=True, kw_only=True):
    """The gateway's attachment to one overlay network.

    addresses: its IP addresses on that network.
    gwbridge_ips: its IP addresses on `docker_gwbridge`, through which the host reaches it.
    hides_clients: the daemon is rootless, so all outside clients seem to be on that bridge.
    """

    network_id: str
    node_id: str
    is_ingress: bool
    addresses: tuple[str, ...]
    gwbridge_ips: tuple[str, ...]
    hides_clients: bool = False


class RoutePlan(Struct, frozen=True, kw_only=True):
    """A proxy route, with the VIPs and published ports that are redirected to it."""

    network_id: str
    route: ProxyRoute
    virtual_addresses: tuple[str, ...] = ()
    published_ports: tuple[int, ...] = ()
    port_subnets: SubnetsByPort = {}


def update_addresses(
    previous: AddressesByNetwork, update: OverlayUpdate, node_id: str
) -> AddressesByNetwork:
    """Return the addresses that the managers assign to a node's gateway after an update."""
    member_id = gateway_id(node_id)
    addresses = {} if update.is_complete else dict(previous)
    for network in update.networks:
        if network.is_gone or network.network is not None or member_id in network.removed_members:
            addresses.pop(network.network_id, None)
        for member in network.members:
            if member.id == member_id:
                addresses[network.network_id] = member.addresses
    return addresses


def build_route_plans(
    endpoint: GatewayEndpoint,
    service_id: str,
    service: OverlayService | None,
    members: Mapping[str, Member],
) -> dict[str, RoutePlan | None]:
    """Return a service's route plans on one network by key; None marks a route to remove.

    A service with `is_local_only` has two routes: one for its published ports, which uses only
    local tasks, and one for its host names, which uses all tasks. Each extra port has routes of its
    own, whose keys `get_main_key` leads back to the first key.
    """
    key = f"{service_id}/{endpoint.network_id}"
    if service is None or (http := service.http) is None:
        return {key: None, f"{key}/local": None}
    tasks = _select_task_addresses(endpoint, service.targets, members)
    if endpoint.hides_clients:
        http = _remove_allowed_subnets(http, endpoint.gwbridge_ips)
    plans: dict[str, RoutePlan | None] = {}
    for port in (http.port, *http.extra_ports):
        route = ProxyRoute(service_id=service_id, http=_select_port(http, port), tasks=tasks)
        port_key = key if port == http.port else f"{key}:{port}"
        plans |= _build_port_plans(port_key, route, endpoint, service, members)
    return plans


def get_main_key(key: str) -> str:
    """Return the key of the main route if `key` is that of an extra port, and otherwise `key`."""
    return key.partition(":")[0]


def _remove_allowed_subnets(http: HttpRoute, addresses: Collection[str]) -> HttpRoute:
    """Return a copy of the route whose guards allow no subnet that has one of these addresses."""

    def keep_others(subnets: tuple[str, ...]) -> tuple[str, ...]:
        return tuple(
            subnet
            for subnet in subnets
            if not any(ip_address(ip) in ip_network(subnet, strict=False) for ip in addresses)
        )

    allowed, page = http.options.allowed_subnets, http.options.maintenance
    options = replace(
        http.options,
        allowed_subnets=allowed and keep_others(allowed),
        maintenance=page and replace(page, allowed_subnets=keep_others(page.allowed_subnets)),
    )
    return replace(http, options=options)


def _select_port(http: HttpRoute, port: int) -> HttpRoute:
    """Return a copy of the route that leads to one port, with only that port's host names."""
    if not http.extra_ports:
        return http
    hosts = tuple(rule for rule in http.hosts if (rule.port or http.port) == port)
    return replace(http, port=port, hosts=hosts, certificates=http.certificates if hosts else ())


def _build_port_plans(
    key: str,
    route: ProxyRoute,
    endpoint: GatewayEndpoint,
    service: OverlayService,
    members: Mapping[str, Member],
) -> dict[str, RoutePlan | None]:
    local_key, http, tasks = f"{key}/local", route.http, route.tasks
    plan = RoutePlan(network_id=endpoint.network_id, route=route)
    if not endpoint.is_ingress:
        addresses = endpoint.addresses if service.addresses else ()
        route = replace(route, addresses=addresses, has_internal_clients=True)
        return {key: replace(plan, route=route, virtual_addresses=service.addresses)}
    ports = tuple(
        port.PublishedPort
        for port in service.ports
        if port.TargetPort == http.port and port.Protocol in ("", "tcp")
    )
    if not ports:
        return {key: plan, local_key: None}
    plan = replace(plan, port_subnets=service.port_subnets)
    route = replace(route, addresses=endpoint.gwbridge_ips)
    if not service.is_local_only:
        return {key: replace(plan, route=route, published_ports=ports), local_key: None}
    local_tasks = {
        task_id: tasks[task_id] for task_id in tasks if members[task_id].node_id == endpoint.node_id
    }
    # Keep the port closed while all local tasks have weight 0, so load balancers skip this node.
    is_open = any(service.targets[task_id] for task_id in local_tasks)
    route = replace(route, http=_restrict_to_tasks(http, local_tasks), tasks=local_tasks)
    return {
        key: plan if http.hosts else None,
        local_key: replace(plan, route=route, published_ports=ports if is_open else ()),
    }


def _select_task_addresses(
    endpoint: GatewayEndpoint, targets: Collection[str], members: Mapping[str, Member]
) -> dict[str, str]:
    """Return each target's address in an IP family that the gateway has, preferring IPv4."""
    families = set(map(get_ip_version, endpoint.addresses))
    by_task = {}
    for task_id in targets:
        addresses = members[task_id].addresses if task_id in members else ()
        if usable := [address for address in addresses if get_ip_version(address) in families]:
            by_task[task_id] = min(usable, key=get_ip_version)
    return by_task


def _restrict_to_tasks(http: HttpRoute, tasks: Collection[str]) -> HttpRoute:
    """Return a copy of the route that is limited to these tasks and has no host names."""
    split = http.split
    if split is not None:
        split = replace(
            split, canaries=tuple(task_id for task_id in split.canaries if task_id in tasks)
        )
    return replace(http, split=split, hosts=(), certificates=(), acme_thumbprint="")
