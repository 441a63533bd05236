"""The routing mesh on this node: the ingress sandbox and the services' published ports.

The host forwards a client's connection either to a local task, which sees the client's address, or
through the ingress sandbox and the ingress network to a remote task, which sees the sandbox's
address. A target is a destination to which a published port forwards connections.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import ExitStack, suppress
from itertools import chain
from typing import NamedTuple

import structlog
from msgspec import UNSET

from engine.networks.close_sandbox import close_sandbox
from engine.networks.core.bindings import HostAddressUnavailable
from engine.networks.core.firewall import PROXIED_PROTOCOLS, PortMapping
from engine.networks.open_sandbox import open_sandbox
from engine.networks.record import EndpointRecord, NetworkRecord, SandboxRecord
from engine.networks.sandbox import HOST_NETNS, INGRESS_SANDBOX, SandboxRequest
from engine.networks.udp_flows import delete_host_flows, delete_local_flows
from engine.overlay.addresses import AddressMissing
from engine.overlay.core.mesh import MeshTable, Port, TargetsByPort, compute_interim_targets
from engine.overlay.env import OverlayEnv
from engine.overlay.flows import retire_published_targets
from engine.overlay.namespace import get_network_state
from skep.api.addresses import get_ip_version
from skep.api.errors import SkepError
from skep.api.types.cluster_networks import PortConfig
from skep.api.types.networking.overlay import Member, OverlayService
from skep.api.types.networks import EndpointIPAMConfig, EndpointSettings

log = structlog.get_logger(__name__)

SANDBOX_TABLE = "skep-ingress"
_WILDCARD_ADDRESSES = "0.0.0.0", "::"  # noqa: S104  (a published address; nothing binds to it)


class PublishedTargets(NamedTuple):
    """The weighted targets of each published port, for the host and sandbox nftables tables."""

    host: TargetsByPort
    sandbox: TargetsByPort


async def open_ingress(env: OverlayEnv, network_id: str, addresses: Iterable[str]) -> None:
    """Create the ingress sandbox with these addresses, unless it exists.

    Errors:  NoSuchNetwork, AddressMissing, Internal.
    """
    network = env.store.get(network_id)
    by_version: dict[int, str] = {get_ip_version(address): address for address in addresses}
    if not env.links.has_ipv6():
        by_version.pop(6, None)
    if 4 not in by_version:
        raise AddressMissing(network.name)
    sandbox = env.store.sandbox(INGRESS_SANDBOX)
    if sandbox is not None:
        if _get_addresses_on_network(sandbox, network_id) == by_version:
            return
        await close_sandbox(env.networks, INGRESS_SANDBOX)
    ipam = EndpointIPAMConfig(IPv4Address=by_version[4], IPv6Address=by_version.get(6, UNSET))
    await open_sandbox(
        env.networks,
        SandboxRequest(
            container_id=INGRESS_SANDBOX,
            container_name="ingress-endpoint",
            hostname=INGRESS_SANDBOX,
            endpoints={network_id: EndpointSettings(IPAMConfig=ipam)},
        ),
    )
    await env.links.enable_forwarding(ipv6=True, key=INGRESS_SANDBOX)
    env.state.sandbox_mesh = None


async def close_ingress(env: OverlayEnv) -> None:
    """Stop publishing services' ports on this node, and remove the sandbox.

    Errors:  Internal.
    """
    state = env.state
    for port in state.published_ports:
        release_port(env, port)
    state.published_ports.clear()
    host_mesh = state.host_mesh or new_host_mesh_table(env)
    state.host_mesh = state.sandbox_mesh = None
    state.published.clear()
    await env.health.set_counts({})
    await env.nft.run("host", HOST_NETNS, host_mesh.delete_table())
    await close_sandbox(env.networks, INGRESS_SANDBOX)


async def set_published_services(
    env: OverlayEnv,
    network_id: str,
    changes: Mapping[str, OverlayService | None],
    *,
    replace_all: bool = False,
) -> None:
    """Update services with published ports; None removes a service.

    Each target must be a known member (endpoint) of the network. With `replace_all`, `changes`
    replaces all services.
    Errors:  NoSuchNetwork, Internal.
    """
    network = env.store.get(network_id)
    state = env.state
    old_ports = {
        port for id_ in changes for port in _iter_published_ports(state.published.get(id_))
    }
    if replace_all:
        state.published.clear()
        state.host_mesh = state.sandbox_mesh = None
    for service_id, service in changes.items():
        if service is None:
            state.published.pop(service_id, None)
        else:
            state.published[service_id] = service
    changed = [service for service in changes.values() if service is not None]
    new_ports = {port for service in changed for port in _iter_published_ports(service)}
    _sync_reservations(env)
    await _apply_tables(env, network, changed, old_ports - new_ports)
    await env.health.set_counts(_count_local_targets(env, network))


def _count_local_targets(env: OverlayEnv, network: NetworkRecord) -> dict[int, tuple[str, int]]:
    """Return each service's name and number of targets on this node, by health check port."""
    members = get_network_state(env, network).members
    counts = {}
    for service in env.state.published.values():
        if service.health_port:
            targets = [members[member_id] for member_id in service.targets if member_id in members]
            count = sum(member.node_id == env.state.node_id for member in targets)
            counts[service.health_port] = service.names[0], count
    return counts


async def _apply_tables(
    env: OverlayEnv,
    network: NetworkRecord,
    changed: Iterable[OverlayService],
    removed_ports: Collection[Port],
) -> None:
    """Update the nftables tables of the host and the ingress sandbox.

    A table is rebuilt if its update fails or its state is unknown.
    """
    state = env.state
    host_targets, sandbox_targets = compute_published_targets(env, network, changed)

    def compute_all_targets() -> PublishedTargets:
        # This is linear in the total number of services, so call it only for a rebuild.
        return compute_published_targets(env, network, state.published.values())

    host_mesh, sandbox = state.host_mesh, env.store.sandbox(INGRESS_SANDBOX)
    old_targets = (
        {port: host_mesh.targets(port) for port in (*host_targets, *removed_ports)}
        if host_mesh
        else {}
    )
    opened_ports = (
        [port for port in host_targets if not old_targets[port]]
        if host_mesh and state.sandbox_mesh
        else [*chain.from_iterable(map(_iter_published_ports, state.published.values()))]
    )
    if host_mesh and state.sandbox_mesh and sandbox:
        interim_targets = compute_interim_targets(
            host_mesh,
            state.sandbox_mesh,
            host_targets,
            sandbox_targets,
            _get_gwbridge_ips(sandbox).values(),
        )
        script = host_mesh.update(interim_targets)
        await _run_or_rebuild(
            env, "host", HOST_NETNS, script, host_mesh, lambda: compute_all_targets().host
        )
    await _apply_sandbox_table(
        env,
        sandbox_targets,
        removed_ports,
        lambda: compute_all_targets().sandbox,
        has_sandbox=sandbox is not None,
    )
    if not env.settings.current.iptables:
        return  # With `--iptables=false`, this node does not publish service ports.
    subnets = {
        port: port_subnets
        for service in state.published.values()
        for port, port_subnets in service.port_subnets.items()
    }
    if state.host_mesh is None:
        state.host_mesh = new_host_mesh_table(env)
        script = state.host_mesh.rebuild(compute_all_targets().host, subnets)
        await env.nft.run("host", HOST_NETNS, script)
    else:
        script = (
            state.host_mesh.update(host_targets, removed_ports)
            if subnets == state.host_mesh.subnets
            else state.host_mesh.rebuild(compute_all_targets().host, subnets)
        )
        await _run_or_rebuild(
            env, "host", HOST_NETNS, script, state.host_mesh, lambda: compute_all_targets().host
        )
        for port, targets in old_targets.items():
            await retire_published_targets(env, port, targets, state.host_mesh.targets(port))
    await _delete_untranslated_flows(env, opened_ports)


async def _delete_untranslated_flows(env: OverlayEnv, ports: Iterable[Port]) -> None:
    """Delete the UDP flows that began while these ports were closed.

    The sandbox has such flows too, because the host keeps forwarding to it after a port closes.
    """
    numbers = {number for protocol, number in ports if protocol == "udp"}
    if sandbox := env.store.sandbox(INGRESS_SANDBOX):
        path, addresses = env.links.namespace_path(INGRESS_SANDBOX), _get_gwbridge_ips(sandbox)
        await delete_local_flows(env.networks, path, addresses.values(), numbers)
    await delete_host_flows(env.networks, numbers)


async def _apply_sandbox_table(
    env: OverlayEnv,
    targets: TargetsByPort,
    removed_ports: Collection[Port],
    get_all_targets: Callable[[], TargetsByPort],
    *,
    has_sandbox: bool,
) -> None:
    mesh, path = env.state.sandbox_mesh, env.links.namespace_path(INGRESS_SANDBOX)
    if mesh is not None:
        script = mesh.update(targets, removed_ports)
        await _run_or_rebuild(env, INGRESS_SANDBOX, path, script, mesh, get_all_targets)
    elif has_sandbox:
        mesh = env.state.sandbox_mesh = MeshTable(SANDBOX_TABLE, is_host=False)
        await env.nft.run(INGRESS_SANDBOX, path, mesh.rebuild(get_all_targets()))


async def _run_or_rebuild(
    env: OverlayEnv,
    key: str,
    path: str,
    script: str,
    mesh: MeshTable,
    get_all_targets: Callable[[], TargetsByPort],
) -> None:
    if not script:
        return
    try:
        await env.nft.run(key, path, script)
    except SkepError as error:
        log.warning("network.mesh_rebuilt", key=key, error=error.message)
        await env.nft.run(key, path, mesh.rebuild(get_all_targets()))


def compute_published_targets(
    env: OverlayEnv, network: NetworkRecord, services: Iterable[OverlayService]
) -> PublishedTargets:
    """Return the targets for the host and sandbox nftables tables, by published port."""
    members = get_network_state(env, network).members
    gwbridge_addresses = map_gwbridge_addresses(env, network.id)
    sandbox = env.store.sandbox(INGRESS_SANDBOX)
    sandbox_ips = _get_gwbridge_ips(sandbox) if sandbox is not None else {}
    host_targets: dict[Port, dict[str, int]] = {}
    sandbox_targets: dict[Port, dict[str, int]] = {}
    for service in services:
        for config in service.ports:
            port, target_port = _to_port(config), config.TargetPort
            host_weights = host_targets.setdefault(port, {})
            sandbox_weights = sandbox_targets.setdefault(port, {})
            if service.is_guarded_port(config):
                continue  # without targets, the port is closed while the gateway does not serve it
            remote_weights: dict[int, int] = {}
            for address, weight in _iter_eligible_targets(env, service, members):
                if address in gwbridge_addresses:
                    host_weights[f"{gwbridge_addresses[address]} . {target_port}"] = weight
                else:
                    sandbox_weights[f"{address} . {target_port}"] = weight
                    family = get_ip_version(address)
                    remote_weights[family] = remote_weights.get(family, 0) + weight
            for version, total in remote_weights.items():
                if version in sandbox_ips:
                    host_weights[f"{sandbox_ips[version]} . {config.PublishedPort}"] = total
    return PublishedTargets(host_targets, sandbox_targets)


def _iter_eligible_targets(
    env: OverlayEnv, service: OverlayService, members: Mapping[str, Member]
) -> Iterator[tuple[str, int]]:
    """Yield the addresses and weights of the targets that this node may forward traffic to."""
    for member_id, weight in service.targets.items():
        member = members.get(member_id)
        if member is None or (service.is_local_only and member.node_id != env.state.node_id):
            continue
        yield from ((address, weight) for address in member.addresses)


def map_gwbridge_addresses(env: OverlayEnv, network_id: str) -> dict[str, str]:
    """Map containers' addresses on a network to their addresses on `docker_gwbridge`.

    Only local containers are included. Each address maps to an address of the same IP family.
    """
    return {
        address: gwbridge_ips[version]
        for sandbox in env.store.list_attached_sandboxes(network_id)
        if sandbox.container_id != INGRESS_SANDBOX
        for gwbridge_ips in [_get_gwbridge_ips(sandbox)]
        for version, address in _get_addresses_on_network(sandbox, network_id).items()
        if version in gwbridge_ips
    }


def _get_addresses_on_network(sandbox: SandboxRecord, network_id: str) -> dict[int, str]:
    endpoints = (endpoint for endpoint in sandbox.endpoints if endpoint.network_id == network_id)
    return _get_addresses_by_version(next(endpoints, None))


def _get_gwbridge_ips(sandbox: SandboxRecord) -> dict[int, str]:
    return _get_addresses_by_version(
        next((endpoint for endpoint in sandbox.endpoints if endpoint.is_hidden), None)
    )


def _get_addresses_by_version(endpoint: EndpointRecord | None) -> dict[int, str]:
    addresses = endpoint.addresses if endpoint else ()
    return {get_ip_version(address): address for address in addresses}


def _iter_published_ports(service: OverlayService | None) -> Iterable[Port]:
    return map(_to_port, service.ports if service is not None else ())


def _to_port(config: PortConfig) -> Port:
    return config.Protocol or "tcp", config.PublishedPort


def new_host_mesh_table(env: OverlayEnv) -> MeshTable:
    """Return an empty routing mesh table for the host."""
    return MeshTable(f"{env.settings.current.firewall_table}-ingress", is_host=True)


def _list_desired_ports(env: OverlayEnv) -> set[Port]:
    services = env.state.published.values()
    return {port for service in services for port in _iter_published_ports(service)}


def reserve_published_ports(env: OverlayEnv) -> dict[Port, SkepError]:
    """Reserve the published ports that are not reserved yet; return the error of each failure."""
    return _reserve_missing_ports(env, _list_desired_ports(env))


def _reserve_missing_ports(env: OverlayEnv, desired: set[Port]) -> dict[Port, SkepError]:
    errors = {}
    for port in sorted(desired - env.state.published_ports):
        try:
            reserve_port(env, port)
        except SkepError as error:
            errors[port] = error
        else:
            env.state.published_ports.add(port)
    return errors


def _sync_reservations(env: OverlayEnv) -> None:
    """Reserve the published ports, so that no other program or container on the node binds them."""
    desired = _list_desired_ports(env)
    for port in env.state.published_ports - desired:
        release_port(env, port)
        env.state.published_ports.discard(port)
    for (_, number), error in _reserve_missing_ports(env, desired).items():
        log.warning("network.port_not_reserved", port=number, error=error.message)


def reserve_port(env: OverlayEnv, port: Port) -> None:
    """Reserve a port for each IP version that the host supports. Errors: PortInUse."""
    protocol, number = port
    with ExitStack() as undo:
        for address in _WILDCARD_ADDRESSES:
            with suppress(HostAddressUnavailable):
                env.reservations.reserve(protocol, address, number)
                undo.callback(env.reservations.release, protocol, address, number)
        if env.settings.current.is_rootless:
            # The sockets are in the host's namespace, so traffic reaches our NAT rules only through
            # the userland proxy.
            for address in _WILDCARD_ADDRESSES:
                env.reservations.forward(
                    PortMapping(protocol, address, number, "127.0.0.1", number)
                )
        elif protocol in PROXIED_PROTOCOLS:
            # No rule can translate connections from ::1, so the userland proxy forwards them. It
            # listens on loopback only: for other clients, such as load balancers, the port must be
            # closed while no task serves it.
            loopback = PortMapping(protocol, "::", number, "127.0.0.1", number)
            env.reservations.forward(loopback, link="lo")
        undo.pop_all()


def release_port(env: OverlayEnv, port: Port) -> None:
    """Release a reserved port."""
    protocol, number = port
    for address in _WILDCARD_ADDRESSES:
        env.reservations.release(protocol, address, number)
