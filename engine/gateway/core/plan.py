"""Derive the proxy's routes, and the addresses that lead to them, from overlay services."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from msgspec import Struct
from msgspec.structs import replace

from api.addresses import version_of
from api.types.gateway import HttpRoute, gateway_id
from api.types.overlay import Member, OverlayService, OverlayUpdate
from engine.gateway.core.route import ProxyRoute

Addresses = Mapping[str, tuple[str, ...]]
"""The gateway's addresses by network id."""


class GatewayEndpoint(Struct, frozen=True, kw_only=True):
    """The gateway on one network: its `addresses` there, and on `docker_gwbridge`."""

    network_id: str
    node_id: str
    is_ingress: bool
    addresses: tuple[str, ...]
    gwbridge_ips: tuple[str, ...]


class RoutePlan(Struct, frozen=True, kw_only=True):
    """A route, and the virtual addresses and published ports that lead to it."""

    network_id: str
    route: ProxyRoute
    virtual_addresses: tuple[str, ...] = ()
    published_ports: tuple[int, ...] = ()


def addresses_after(before: Addresses, update: OverlayUpdate, node_id: str) -> Addresses:
    """Return the addresses that the managers assign to a node's gateway after an update."""
    own_id = gateway_id(node_id)
    after = {} if update.is_complete else dict(before)
    for network in update.networks:
        if network.is_gone or network.network is not None or own_id in network.removed_members:
            after.pop(network.network_id, None)
        for member in network.members:
            if member.id == own_id:
                after[network.network_id] = member.addresses
    return after


def plans_of(
    attachment: GatewayEndpoint,
    service_id: str,
    service: OverlayService | None,
    members: Mapping[str, Member],
) -> dict[str, RoutePlan | None]:
    """Return a service's plans on a network by key, with None for each key that it does not use.

    With `is_local_only`, published ports get a second route: host names reach all tasks.
    """
    key = f"{service_id}/{attachment.network_id}"
    local_key = f"{key}/local"
    if service is None or service.http is None:
        return {key: None, local_key: None}
    tasks = _task_addresses(attachment, service.targets, members)
    route = ProxyRoute(service_id=service_id, http=service.http, tasks=tasks)
    plan = RoutePlan(network_id=attachment.network_id, route=route)
    if not attachment.is_ingress:
        addresses = attachment.addresses if service.addresses else ()
        route = replace(route, addresses=addresses, is_inside=True)
        return {key: replace(plan, route=route, virtual_addresses=service.addresses)}
    ports = tuple(
        port.PublishedPort
        for port in service.ports
        if port.TargetPort == service.http.port and port.Protocol in ("", "tcp")
    )
    if not ports:
        return {key: plan, local_key: None}
    route = replace(route, addresses=attachment.gwbridge_ips)
    if not service.is_local_only:
        return {key: replace(plan, route=route, published_ports=ports), local_key: None}
    local_tasks = {id_: tasks[id_] for id_ in tasks if members[id_].node_id == attachment.node_id}
    # A load balancer must find the port closed while no task here has a share.
    is_open = any(service.targets[id_] for id_ in local_tasks)
    route = replace(route, http=_local_part(service.http, local_tasks), tasks=local_tasks)
    return {
        key: plan if service.http.hosts else None,
        local_key: replace(plan, route=route, published_ports=ports if is_open else ()),
    }


def _task_addresses(
    attachment: GatewayEndpoint, targets: Collection[str], members: Mapping[str, Member]
) -> dict[str, str]:
    """Return an address of each target in a family that the gateway has, IPv4 if possible."""
    families = set(map(version_of, attachment.addresses))
    by_task = {}
    for task_id in targets:
        addresses = members[task_id].addresses if task_id in members else ()
        if usable := [address for address in addresses if version_of(address) in families]:
            by_task[task_id] = min(usable, key=version_of)
    return by_task


def _local_part(http: HttpRoute, tasks: Collection[str]) -> HttpRoute:
    """Return a route without its host names, for these tasks only."""
    split = http.split
    if split is not None:
        split = replace(split, canaries=tuple(id_ for id_ in split.canaries if id_ in tasks))
    return replace(http, split=split, hosts=(), certificates=(), acme_thumbprint="")
