"""Restore bridges, container links and IP forwarding, and delete stale UDP conntrack entries."""

from __future__ import annotations

from collections.abc import Iterator

from engine.networks.bridge import enable_ip_forwarding
from engine.networks.default_gateway import choose_gateways
from engine.networks.env import NetworksEnv
from engine.networks.ports.network import LinkSpec, RepairResult
from engine.networks.reconfigure import pair_with_networks
from engine.networks.record import EndpointRecord, NetworkRecord, SandboxRecord
from engine.networks.udp_flows import delete_host_flows, select_udp_ports
from engine.overlay.env import OverlayEnv
from skep.api.errors import SkepError


def list_own_links(env: NetworksEnv) -> set[str]:
    """Return the names of the host interfaces that the engine owns and repairs."""
    names = {network.bridge for network in env.store.all()} | _list_managed_parents(env)
    for sandbox in env.store.all_sandboxes():
        names.update(endpoint.link for endpoint in sandbox.endpoints)
    return names


async def restore_links(env: NetworksEnv) -> RepairResult:
    """Repair the bridges, and then the veth pairs of running containers. Errors: Internal."""
    bridges = await env.links.restore_bridges()
    restored, failed = [*bridges.restored], {**bridges.failed}
    bridge_by_link = await env.links.list_attached_links()
    for sandbox in [*env.store.all_sandboxes()]:
        for network, endpoint in [*_iter_bridge_endpoints(env, sandbox)]:
            if bridge_by_link.get(endpoint.link) == network.bridge:
                continue
            name = f"the link of container {sandbox.container_name} to {network.bridge}"
            try:
                if await _restore_veth(env, sandbox.container_id, endpoint.link):
                    restored.append(name)
            except SkepError as error:
                failed[name] = error.message
    return RepairResult(restored, failed)


async def restore_parents(
    env: NetworksEnv, missing_interfaces: set[tuple[str, str]]
) -> RepairResult:
    """Repair the parent interfaces that the engine created for macvlan and ipvlan networks.

    Deleting a parent also deletes the containers' interfaces. `missing_interfaces` persists between
    calls, and holds the (container id, network id) of each interface that must be recreated.
    """
    restored, failed = [], {}
    async with env.store.change_lock:
        for parent in sorted(_list_managed_parents(env)):
            try:
                if was_created := await env.links.ensure_parent(parent):
                    missing_interfaces.update(
                        (sandbox.container_id, network.id)
                        for network in env.store.all()
                        if network.parent == parent
                        for sandbox in env.store.list_attached_sandboxes(network.id)
                    )
                if await env.links.set_up(parent) or was_created:
                    restored.append(f"interface {parent}")
            except SkepError as error:
                failed[f"interface {parent}"] = error.message
    for container_id, network_id in sorted(missing_interfaces):
        try:
            await _recreate_subinterface(env, container_id, network_id)
        except SkepError as error:
            failed[f"an interface of container {container_id[:12]}"] = error.message
        else:
            missing_interfaces.remove((container_id, network_id))
    return RepairResult(restored, failed)


async def restore_forwarding(env: NetworksEnv) -> RepairResult:
    """Re-enable IP forwarding, as at daemon startup. Errors: Internal."""
    if not env.settings.current.ip_forward:
        return RepairResult()
    has_ipv6 = any(network.bridge and network.ipv6 for network in env.store.all())
    versions = (4, 6) if has_ipv6 else (4,)
    disabled = [version for version in versions if not await env.links.is_forwarding(version)]
    if disabled:
        await enable_ip_forwarding(env, ipv6=has_ipv6)
    return RepairResult([f"IPv{version} forwarding" for version in disabled])


async def _restore_veth(env: NetworksEnv, container_id: str, link: str) -> bool:
    """Reattach a veth to its bridge, or recreate it; return False if no repair was needed."""
    # The container may be starting, stopping or changing its networks, so recheck under its lock.
    async with env.store.lock(container_id):
        sandbox = env.store.sandbox(container_id)
        if sandbox is None:
            return False
        for network, endpoint in [*_iter_bridge_endpoints(env, sandbox)]:
            if endpoint.link != link or await env.links.is_attached(link, network.bridge):
                continue
            spec = _build_link_spec(env, sandbox, endpoint)
            if not await env.links.adopt(spec):
                await env.links.attach(container_id, spec)
            return True
    return False


async def _recreate_subinterface(env: NetworksEnv, container_id: str, network_id: str) -> None:
    async with env.store.lock(container_id):
        sandbox = env.store.sandbox(container_id)
        if sandbox is None:
            return
        for endpoint in sandbox.endpoints:
            if endpoint.network_id == network_id:
                spec = _build_link_spec(env, sandbox, endpoint)
                await env.links.remove_link(container_id, spec)  # a failed attempt may leave it
                await env.links.attach(container_id, spec)


def _build_link_spec(
    env: NetworksEnv, sandbox: SandboxRecord, endpoint: EndpointRecord
) -> LinkSpec:
    network = env.store.get(endpoint.network_id)
    gateways = choose_gateways(pair_with_networks(env, sandbox.endpoints))
    return env.drivers.for_network(network).link_spec(network, endpoint, gateways)


def _list_managed_parents(env: NetworksEnv) -> set[str]:
    return {network.parent for network in env.store.all() if network.has_own_parent}


def _iter_bridge_endpoints(
    env: NetworksEnv, sandbox: SandboxRecord
) -> Iterator[tuple[NetworkRecord, EndpointRecord]]:
    for endpoint in () if sandbox.has_exited else sandbox.endpoints:
        network = env.store.find(endpoint.network_id)
        if network is not None and network.bridge and endpoint.link:
            yield network, endpoint


async def delete_untranslated_flows(env: OverlayEnv) -> None:
    """Delete the conntrack entries of UDP flows that bypassed DNAT. Errors: Internal."""
    ports = {number for protocol, number in env.state.published_ports if protocol == "udp"}
    for sandbox in env.store.all_sandboxes():
        ports |= select_udp_ports(sandbox.port_mappings)
    await delete_host_flows(env.networks, ports)
