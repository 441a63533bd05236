"""List and inspect swarm-scoped networks."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from ipaddress import ip_network
from itertools import chain

from msgspec import UNSET
from msgspec.structs import replace

from manager.allocator.core.vips import group_vip_addresses
from manager.dispatcher.core.member_names import get_primary_names
from manager.routing.env import ClusterEnv
from manager.state.core.query import View
from manager.state.core.tables import NETWORKS
from manager.state.listing import select_rows
from manager.state.objects.network import Network as StoredNetwork
from manager.state.objects.node import Node
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.refs import resolve
from skep.api.addresses import Subnet, get_ip_version
from skep.api.errors import SkepError
from skep.api.filters import Filters, passes_label_filters
from skep.api.paging import WHOLE_LIST, Page, PageRequest
from skep.api.types.cluster_networks import Endpoint
from skep.api.types.networks import (
    IPAM,
    IPAMConfig,
    IPAMStatus,
    Network,
    NetworkConfigReference,
    NetworkStatus,
    NetworkTaskInfo,
    PeerInfo,
    ServiceInfo,
)
from skep.api.types.tasks import TaskState
from skep.process.times import to_api_time

_MAX_INLINE_ADDRESSES = 200  # takes about 5 ms; larger networks are inspected in a thread


async def inspect_network(env: ClusterEnv, ref: str, *, is_verbose: bool) -> Network:
    """Return a network by id, name or id prefix; `is_verbose` adds its services and tasks.

    Errors:  NoSuchNetwork, AmbiguousRef.
    """
    view = env.store.view()
    network = resolve(NETWORKS, view.networks, ref)
    if view.tasks.count(network=network.id) + len(view.nodes) > _MAX_INLINE_ADDRESSES:
        return await asyncio.to_thread(_describe, view, network, is_verbose=is_verbose)
    return _describe(view, network, is_verbose=is_verbose)


async def list_networks(
    env: ClusterEnv, request: PageRequest = WHOLE_LIST, filters: Filters | None = None
) -> Page[Network]:
    """Return the swarm-scoped networks that pass the label filters.

    The agent adds its local networks, and applies all filters. A standalone manager has no agent,
    and `stack rm` removes each network that it lists by the stack's label.
    """

    def matches(network: StoredNetwork) -> bool:
        return filters is None or passes_label_filters(network.spec.Labels, filters)

    page = await select_rows(env.store.view(), NETWORKS, matches, request)
    return page.render(_to_api)


def _to_api(network: StoredNetwork) -> Network:
    """Return a network in its API form, without the `Containers` field."""
    spec, ipam = network.spec, network.ipam or network.spec.IPAMOptions
    driver = ipam.Driver if ipam is not None else None
    return Network(
        Name=spec.Name,
        Id=network.id,
        Created=to_api_time(network.meta.created_ns),
        Scope=spec.Scope if spec.Scope == "local" else "swarm",
        Driver=network.driver_state.Name or "overlay",
        EnableIPv6=spec.IPv6Enabled,
        IPAM=IPAM(
            Driver=(driver.Name if driver is not None else "") or "default",
            Options=(driver.Options if driver is not None else None) or None,
            Config=[
                IPAMConfig(
                    Subnet=pool.Subnet or UNSET,
                    IPRange=pool.Range or UNSET,
                    Gateway=pool.Gateway or UNSET,
                )
                for pool in (ipam.Configs if ipam is not None else [])
            ],
        ),
        Internal=spec.Internal,
        Attachable=spec.Attachable,
        Ingress=spec.Ingress,
        ConfigFrom=spec.ConfigFrom or NetworkConfigReference(),
        Options=network.driver_state.Options,
        Labels=spec.Labels,
    )


def _describe(view: View, network: StoredNetwork, *, is_verbose: bool) -> Network:
    tasks = [task for task in view.tasks.by(network=network.id) if _is_attached(task)]
    response = replace(
        _to_api(network), Peers=_list_peers(view, tasks), Status=_compute_status(view, network)
    )
    if not is_verbose:
        return response
    by_service: dict[str, list[Task]] = {}
    for task in tasks:
        if task.one_off is None:
            by_service.setdefault(task.service_id, []).append(task)
    services = {
        service.spec.Name if service is not None else "": _build_service_info(
            view, service, service_tasks, network.id
        )
        for service_id, service_tasks in by_service.items()
        if (service := view.services.get(service_id)) is not None or not service_id
    }
    return replace(response, Services=services)


def _is_attached(task: Task) -> bool:
    return bool(task.node_id) and task.status.State <= TaskState.RUNNING


def _compute_status(view: View, network: StoredNetwork) -> NetworkStatus:
    """Return the IPAM status of each subnet.

    The addresses in use are those of tasks, service VIPs, nodes and gateways.
    """
    tasks = (
        task for task in view.tasks.by(network=network.id) if task.status.State <= TaskState.RUNNING
    )
    attachments = [
        attachment
        for owner in chain[Task | Node](tasks, view.nodes)
        for attachment in owner.networks
    ]
    attachments += (attachment for node in view.nodes for attachment in node.gateway_networks)
    used_addresses = [
        address
        for attachment in attachments
        if attachment.network_id == network.id
        for address in attachment.addresses
    ]
    used_addresses += (
        vip.Addr
        for service in view.services
        for vip in service.endpoint.VirtualIPs
        if vip.NetworkID == network.id and not service.is_removed
    )
    subnets = {}
    for config in network.ipam.Configs if network.ipam is not None else []:
        ip_range = config.Range and str(ip_network(config.Range, strict=False))
        subnet = Subnet(config.Subnet, ip_range)
        for address in (config.Gateway, *used_addresses):
            if get_ip_version(address) == subnet.version:
                with suppress(SkepError):  # it belongs to another subnet
                    subnet.claim(address.partition("/")[0])
        subnets[config.Subnet] = subnet.status()
    return NetworkStatus(IPAMStatus(subnets))


def _list_peers(view: View, tasks: list[Task]) -> list[PeerInfo]:
    nodes = [view.nodes.get(node_id) for node_id in sorted({task.node_id for task in tasks})]
    return [
        PeerInfo(Name=node.display_name, IP=node.data_path_address)
        for node in nodes
        if node is not None
    ]


def _build_service_info(
    view: View, service: Service | None, tasks: list[Task], network_id: str
) -> ServiceInfo:
    """Return the VIP, ports and tasks of a service on a network.

    `service` is None for the attachment tasks of standalone containers.
    """
    endpoint = service.endpoint if service is not None else Endpoint()
    vips = group_vip_addresses(endpoint.VirtualIPs).get(network_id, ())
    return ServiceInfo(
        VIP=vips[0] if vips else "",
        Ports=[
            f"Target: {port.TargetPort}, Publish: {port.PublishedPort}" for port in endpoint.Ports
        ],
        Tasks=[
            NetworkTaskInfo(
                Name=next(iter(get_primary_names(task, network_id)), task.id),
                EndpointID=task.id,
                EndpointIP=_get_task_address(task, network_id),
                Info={"Host IP": _get_host_address(view, task)},
            )
            for task in tasks
        ],
    )


def _get_host_address(view: View, task: Task) -> str:
    node = view.nodes.get(task.node_id)
    return node.data_path_address if node is not None else ""


def _get_task_address(task: Task, network_id: str) -> str:
    addresses = [
        attachment.addresses for attachment in task.networks if attachment.network_id == network_id
    ]
    return addresses[0][0].partition("/")[0] if addresses and addresses[0] else ""
