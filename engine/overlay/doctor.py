"""`skep network doctor`: compare the kernel's overlay state with the managers' last updates."""

from __future__ import annotations

from collections.abc import Awaitable, Iterable, Iterator, Mapping
from contextlib import AsyncExitStack

from engine.networks.record import NetworkRecord, SandboxRecord
from engine.networks.resolver import needs_resolver
from engine.networks.sandbox import GATEWAY_SANDBOX, HOST_NETNS, INGRESS_SANDBOX
from engine.overlay.core import esp
from engine.overlay.core.balance import TABLE
from engine.overlay.core.discovery import build_service_entries
from engine.overlay.core.mesh import Port
from engine.overlay.core.overlay import TablesChange, diff_tables, format_differences
from engine.overlay.encryption import build_encryption_spec, compute_encryption_change, is_encrypted
from engine.overlay.env import OverlayEnv
from engine.overlay.filters import diff_source_filter, diff_tunnel_filter
from engine.overlay.ingress import SANDBOX_TABLE, compute_published_targets, new_host_mesh_table
from engine.overlay.namespace import get_network_state, list_overlay_networks
from engine.overlay.state import NetworkState
from skep.api.errors import SkepError


async def diagnose(env: OverlayEnv) -> list[str]:
    """Return one message for each difference from the desired state.

    Covers namespaces, tunnels, forwarding and neighbour tables, VIP load balancing, published
    ports, DNS answers, encryption, and the HTTP gateway. A second pass, with all networks locked,
    filters out differences caused by concurrent updates.
    Errors:  Internal.
    """
    gateway_problems = [] if env.state.gateway is None else await env.state.gateway.diagnose()
    differences = await _find_differences(env)
    if not differences:
        return gateway_problems
    async with AsyncExitStack() as stack:
        for network_id in sorted(network.id for network in list_overlay_networks(env)):
            await stack.enter_async_context(env.state.lock(network_id))
        confirmed = set(await _find_differences(env))
    return [difference for difference in differences if difference in confirmed] + gateway_problems


async def _find_differences(env: OverlayEnv) -> list[str]:
    differences: list[str] = []
    namespaces = await env.namespaces.keys()
    networks = list_overlay_networks(env)
    for network in networks:
        differences += await _run_check(
            f"network {network.name}",
            _diff_namespace(env, network, has_namespace=network.id in namespaces),
        )
        differences += _diff_dns_entries(env, network, get_network_state(env, network))
        if network.is_ingress:
            differences += await _run_check("published ports", diff_ingress(env, network))
    differences += await _run_check("tunnel filter", diff_tunnel_filter(env))
    orphans = namespaces - {network.id for network in networks}
    differences += [f"namespace {key}: belongs to no known network" for key in sorted(orphans)]
    for sandbox in env.store.all_sandboxes():
        subject = f"container {sandbox.container_name}"
        differences += await _run_check(subject, _diff_balancer(env, sandbox))
        differences += await _run_check(subject, _check_resolver(env, sandbox))
    if any(map(is_encrypted, networks)):
        differences += await _run_check("encryption", _diff_encryption(env))
    return differences


async def _run_check(subject: str, find_differences: Awaitable[list[str]]) -> list[str]:
    """Run one check. An error is reported as a difference, so the other checks still run."""
    try:
        return await find_differences
    except SkepError as error:
        return [f"{subject}: the check failed: {error.message}"]


async def _diff_namespace(
    env: OverlayEnv, network: NetworkRecord, *, has_namespace: bool
) -> list[str]:
    net_state = get_network_state(env, network)
    is_used = bool(env.store.list_attached_sandboxes(network.id))
    if is_used and not has_namespace:
        return [f"network {network.name}: its namespace is missing"]
    if has_namespace and not is_used:
        return [f"network {network.name}: its namespace exists without a container on it"]
    if not has_namespace:
        return []
    assert network.overlay is not None
    vnis = await env.namespaces.list_vnis(network.id)
    desired = {tunnel.vni for tunnel in network.overlay.tunnels}
    differences = format_differences(desired, vnis, "tunnel ")
    bridge_ports = await env.namespaces.list_bridge_ports(network.id)
    differences += [
        f"the link of container {sandbox.container_name} is missing"
        for sandbox in env.store.list_attached_sandboxes(network.id)
        for endpoint in sandbox.endpoints
        if endpoint.network_id == network.id and endpoint.link not in bridge_ports
    ]
    actual = await env.namespaces.read_tables(network.id)
    if _is_awaiting_first_update(net_state):
        differences.append("no update from the managers since the daemon started")
    else:
        differences += _format_table_changes(diff_tables(actual, net_state.peers.tables()))
    differences += await diff_source_filter(env, network, net_state)
    return [f"network {network.name}: {difference}" for difference in differences]


def _is_awaiting_first_update(net_state: NetworkState) -> bool:
    """Return whether the managers have sent no update for the network since daemon startup."""
    return not (net_state.is_synced or net_state.members or net_state.services)


def _format_table_changes(change: TablesChange) -> Iterator[str]:
    for (vni, mac), node in change.forwarding.items():
        yield f"forwarding of {mac} on VNI {vni} should point to {node}"
    for vni, mac in change.removed_forwarding:
        yield f"unexpected forwarding of {mac} on VNI {vni}"
    for (vni, address), mac in change.neighbours.items():
        yield f"neighbour {address} on VNI {vni} should be {mac}"
    for vni, address in change.removed_neighbours:
        yield f"unexpected neighbour {address} on VNI {vni}"


async def _diff_encryption(env: OverlayEnv) -> list[str]:
    desired = build_encryption_spec(env)
    enforced = await env.encryption.read_encrypted_vnis()
    differences = [
        f"tunnel {vni} accepts unencrypted packets" for vni in sorted(desired.vnis - enforced)
    ]
    differences += [
        f"unexpected encryption filter for tunnel {vni}" for vni in sorted(enforced - desired.vnis)
    ]
    if desired.tunnels and desired.keys is None:
        differences.append("the managers have sent no keys")
    change = await compute_encryption_change(env, desired)
    if desired.keys is not None or not desired.tunnels:
        differences += _format_xfrm_changes(change)
    return [f"encryption: {difference}" for difference in differences]


def _format_xfrm_changes(change: esp.XfrmConfigChange) -> Iterator[str]:
    for source, target, spi in change.states:
        yield f"state {spi:#010x} from {source} to {target} is missing"
    for source, target, spi in change.removed_states:
        yield f"unexpected state {spi:#010x} from {source} to {target}"
    for (source, target, port), spi in change.policies.items():
        yield f"packets from {source} to {target} port {port} should use state {spi:#010x}"
    for source, target, port in change.removed_policies:
        yield f"unexpected policy from {source} to {target} port {port}"


async def _diff_balancer(env: OverlayEnv, sandbox: SandboxRecord) -> list[str]:
    net_states = [
        get_network_state(env, network) for network in list_overlay_networks(env, sandbox)
    ]
    if not net_states or sandbox.container_id == GATEWAY_SANDBOX:
        return []
    if any(map(_is_awaiting_first_update, net_states)):
        return []
    desired: dict[str, Mapping[str, int]] = {}
    for net_state in net_states:
        desired |= net_state.targets_by_address()
    path = env.links.namespace_path(sandbox.container_id)
    actual = await env.nft.read_target_weights(path, TABLE)
    return [*diff_targets(f"container {sandbox.container_name}", desired, actual)]


async def _check_resolver(env: OverlayEnv, sandbox: SandboxRecord) -> list[str]:
    """Query the container's resolver from inside its sandbox, if it has one."""
    if sandbox.has_exited or not needs_resolver(sandbox):
        return []
    path = env.links.namespace_path(sandbox.container_id)
    failed_protocols = await env.name_servers.probe(path)
    return [
        f"container {sandbox.container_name}: the resolver does not answer over {protocol}"
        for protocol in failed_protocols
    ]


def _diff_dns_entries(
    env: OverlayEnv, network: NetworkRecord, net_state: NetworkState
) -> Iterable[str]:
    for service in map(net_state.filter_unreachable, net_state.services.values()):
        for dns_key, entry in build_service_entries(service.id, service, net_state.members).items():
            if not env.store.dns.has(f"{network.id}/{dns_key}", network.id, entry):
                yield f"network {network.name}: no DNS entry for {', '.join(entry.names)}"


TargetWeights = Mapping[str, Mapping[str, int]]
"""Targets and their weights, by virtual address or published port."""


async def diff_ingress(env: OverlayEnv, network: NetworkRecord) -> list[str]:
    """Return one message for each difference on the ingress network. Errors: Internal."""
    if not get_network_state(env, network).is_synced:
        return []
    if env.store.sandbox(INGRESS_SANDBOX) is None:
        return [f"network {network.name}: the node's sandbox on it is missing"]
    host_targets, sandbox_targets = compute_published_targets(
        env, network, env.state.published.values()
    )
    sandbox_path = env.links.namespace_path(INGRESS_SANDBOX)
    differences: list[str] = []
    for location, path, table, targets in (
        ("on the host", HOST_NETNS, new_host_mesh_table(env).table, host_targets),
        ("in the ingress sandbox", sandbox_path, SANDBOX_TABLE, sandbox_targets),
    ):
        actual = await env.nft.read_target_weights(path, table)
        differences += diff_targets(f"published {location}", _with_nft_keys(targets), actual)
        differences += await _diff_known_ports(env, location, path, table, targets)
    return differences


async def _diff_known_ports(
    env: OverlayEnv, location: str, path: str, table: str, ports: Iterable[Port]
) -> list[str]:
    """Return one message for each missing or unexpected port in the nftables set `known`.

    The kernel rejects packets to the ports in this set if they were not forwarded to a target.
    """
    elements = await env.nft.read_elements(path, table)
    actual = {element for element in elements if element.startswith("known ")}
    desired = {f"known {protocol} . {port}" for protocol, port in ports}
    differences = format_differences(desired, actual)
    return [
        f"published ports {location}: {difference.removeprefix('known ')}"
        for difference in differences
    ]


def diff_targets(location: str, desired: TargetWeights, actual: TargetWeights) -> Iterator[str]:
    """Yield one message for each VIP or published port whose targets differ."""
    for key in sorted(desired.keys() | actual.keys()):
        desired_targets = {
            target: weight for target, weight in desired.get(key, {}).items() if weight
        }
        actual_targets = actual.get(key, {})
        if desired_targets != actual_targets:
            yield (
                f"{location}: {key} forwards to {_format_targets(actual_targets)}, "
                f"should forward to {_format_targets(desired_targets)}"
            )


def _with_nft_keys(targets: Mapping[Port, Mapping[str, int]]) -> TargetWeights:
    return {f"{protocol} . {port}": weights for (protocol, port), weights in targets.items()}


def _format_targets(targets: Mapping[str, int]) -> str:
    return (
        ", ".join(f"{target} ({weight})" for target, weight in sorted(targets.items()))
        or "no target"
    )
