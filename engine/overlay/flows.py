"""Delete conntrack entries (flows) that would pin clients to removed load-balancing targets.

A target is a task that receives a service's traffic.
Conntrack pins a flow to its target for as long as the client sends packets. There are two cases:

- A *deleted* target has left the network. Its flows are deleted immediately.
- A *retired* target has left its service but is still on the network, for example a task in its
  stop grace period, or a task on a node that is down. Its UDP flows get a fixed grace period, and
  its TCP connections (streams) are kept for as long as the target replies.

Once an entry is deleted, conntrack treats the client's next packet as a new flow. UDP packets and
new TCP connections go to another target; packets of an established connection are rejected.

The agent calls `delete_unanswered_flows` every second, and `age_flows` every few seconds. A
target's age is the number of `age_flows` calls since it was retired or deleted. Each function
deletes these flows, where "stuck" means TCP connections that get no reply:

    age  target   delete_unanswered_flows  age_flows
    0    retired  stuck                    none: the interval may have just started
         deleted  all TCP                  none
    1    retired  stuck                    UDP and stuck: the grace period is over
         deleted  all TCP                  all; the target is then no longer tracked
    2+   retired  none                     stuck
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Final

import structlog

from engine.networks.core.nft_batch import parse_target
from engine.networks.ports.flows import FlowKind
from engine.networks.record import EndpointRecord, SandboxRecord
from engine.networks.sandbox import HOST_NETNS, INGRESS_SANDBOX, SYSTEM_SANDBOXES
from engine.overlay.core.mesh import Port
from engine.overlay.env import OverlayEnv
from engine.overlay.state import FlowTarget
from skep.api.types.networking.overlay import Member, OverlayService

log = structlog.get_logger(__name__)

# The age at which a target's grace period ends.
_GRACE_AGE = 1


async def delete_flows(env: OverlayEnv, network_id: str, addresses: Collection[str]) -> None:
    """Delete flows to targets that left a network, to rebalance or reset their connections.

    This function skips idle TCP connections and namespaces that have no open UDP socket;
    `age_flows` deletes their flows later.
    """
    state = env.state
    for address in addresses:
        state.retired_ages.pop(FlowTarget(network_id, address), None)
        state.deleted_ages[FlowTarget(network_id, address)] = 0
    await _delete_on_network(env, network_id, addresses, FlowKind.ALL, skip_idle=True)


async def delete_flows_to_endpoints(env: OverlayEnv, endpoints: Iterable[EndpointRecord]) -> None:
    """Delete the host's flows to removed endpoints, whose addresses may be reused."""
    protocols = {protocol for protocol, _ in env.state.published_ports}
    addresses = [
        address for endpoint in endpoints if endpoint.is_hidden for address in endpoint.addresses
    ]
    if protocols:
        await _delete_in_namespaces(env, [HOST_NETNS], addresses, _to_flow_kinds(protocols))


def retire_targets(
    env: OverlayEnv,
    network_id: str,
    previous: Mapping[str, Mapping[str, int]],
    current: Mapping[str, Mapping[str, int]],
    services: Iterable[OverlayService],
) -> None:
    """Retire the targets that left these services. `previous` and `current` are keyed by VIP."""
    old_targets = {target for targets in previous.values() for target in targets}
    new_targets = {target for targets in current.values() for target in targets}
    _retire(env, (FlowTarget(network_id, address) for address in old_targets - new_targets))
    _track_zero_weights(env, network_id, old_targets - new_targets, current, services)
    env.state.cancel_expiry(FlowTarget(network_id, address) for address in new_targets)


async def retire_published_targets(
    env: OverlayEnv, port: Port, previous: Collection[str], current: Collection[str]
) -> None:
    """Retire the targets that were removed from a published port in the host's nftables table.

    `previous` and `current` hold targets in the nftables form "address . port". Flows to containers
    that no longer exist are deleted immediately.
    """
    protocol, port_number = port
    removed_targets = [_parse_host_target(target) for target in {*previous} - {*current}]
    env.state.cancel_expiry(_parse_host_target(target) for target in current)
    live_addresses = {
        address for sandbox in env.store.all_sandboxes() for address in _list_addresses(sandbox)
    }
    # TCP flows are not retired: a container that still exists closes its own connections.
    if protocol == "udp":
        _retire(env, (target for target in removed_targets if target.address in live_addresses))
    elif via_ingress := [
        target.address
        for target in removed_targets
        if target.address in _list_ingress_addresses(env)
    ]:
        # The ingress sandbox is no longer a target and would refuse pending connections. Delete
        # their flows, so that the retransmitted SYNs can reach a local task.
        await _delete_in_namespaces(
            env, [HOST_NETNS], via_ingress, FlowKind.UNANSWERED, port_number
        )
    deleted_addresses = [
        target.address for target in removed_targets if target.address not in live_addresses
    ]
    if deleted_addresses:
        await _delete_in_namespaces(
            env, [HOST_NETNS], deleted_addresses, _to_flow_kinds({protocol})
        )


async def rebalance_flows(env: OverlayEnv, network_id: str, addresses: Collection[str]) -> None:
    """Rebalance the clients of unreachable targets: delete UDP and half-open TCP flows."""
    await _delete_on_network(env, network_id, addresses, FlowKind.DATAGRAMS | FlowKind.UNANSWERED)
    if not addresses or (mesh := env.state.host_mesh) is None:
        return
    # Also delete the host's flows to the ingress sandbox, which rejects them if it has no targets.
    ingress_addresses = _list_ingress_addresses(env)
    for port in list(env.state.published_ports):
        protocol, number = port
        if protocol == "udp" and mesh.targets(port).isdisjoint(
            f"{ip} . {number}" for ip in ingress_addresses
        ):
            await _delete_in_namespaces(
                env, [HOST_NETNS], ingress_addresses, FlowKind.DATAGRAMS, number
            )


async def delete_stuck_flows(env: OverlayEnv, network_id: str, addresses: Collection[str]) -> None:
    """Delete TCP flows that get no reply from these targets, which resets the connections."""
    await _delete_on_network(env, network_id, addresses, FlowKind.STUCK, skip_idle=True)


async def reset_member_connections(
    env: OverlayEnv, network_id: str, members: Iterable[Member]
) -> None:
    """Reset the connections that reached these members of a group through the service's name."""
    if addresses := {address for member in members for address in member.addresses}:
        await _reset_on_network(env, network_id, addresses)
        if env.state.gateway is not None:
            await env.state.gateway.abort_connections(network_id, addresses)


async def delete_unanswered_flows(env: OverlayEnv) -> None:
    """Delete stuck TCP flows to recently retired targets, and TCP flows to deleted targets."""
    state = env.state
    recent = [target for target, age in state.retired_ages.items() if age <= _GRACE_AGE]
    for network_id, addresses in _group_by_network(recent).items():
        await _delete_on_network(env, network_id, addresses, FlowKind.STUCK, skip_idle=True)
    for network_id, addresses in _group_by_network(state.deleted_ages).items():
        await _delete_on_network(env, network_id, addresses, FlowKind.STREAMS, skip_idle=True)


async def age_flows(env: OverlayEnv) -> None:
    """Increment the age of retired and deleted targets, and delete their expired flows.

    For retired targets these are UDP flows and stuck TCP flows; for deleted targets, all flows.
    """
    state = env.state
    grace_ended = [target for target, age in state.retired_ages.items() if age == _GRACE_AGE]
    past_grace = [target for target, age in state.retired_ages.items() if age > _GRACE_AGE]
    deleted = [target for target, age in state.deleted_ages.items() if age == _GRACE_AGE]
    state.retired_ages = {target: age + 1 for target, age in state.retired_ages.items()}
    state.deleted_ages = {
        target: age + 1 for target, age in state.deleted_ages.items() if target not in deleted
    }
    for target in grace_ended:
        if not target.network_id:
            state.retired_ages.pop(target, None)
            await _delete_in_namespaces(
                env, [HOST_NETNS], [target.address], FlowKind.DATAGRAMS, target.port
            )
    for network_id, addresses in _group_by_network(grace_ended).items():
        await _delete_on_network(env, network_id, addresses, FlowKind.DATAGRAMS | FlowKind.STUCK)
    for network_id, addresses in _group_by_network(past_grace).items():
        await _delete_on_network(env, network_id, addresses, FlowKind.STUCK, skip_idle=True)
    for network_id, addresses in _group_by_network(deleted).items():
        await _delete_on_network(env, network_id, addresses, FlowKind.ALL)


def _list_ingress_addresses(env: OverlayEnv) -> list[str]:
    sandbox = env.store.sandbox(INGRESS_SANDBOX)
    return _list_addresses(sandbox) if sandbox is not None else []


def _list_addresses(sandbox: SandboxRecord) -> list[str]:
    return [address for endpoint in sandbox.endpoints for address in endpoint.addresses]


def _retire(env: OverlayEnv, targets: Iterable[FlowTarget]) -> None:
    for target in targets:
        env.state.retired_ages.setdefault(target, 0)


def _group_by_network(targets: Iterable[FlowTarget]) -> dict[str, list[str]]:
    """Return the addresses by network, without the targets of the host's published ports."""
    addresses: dict[str, list[str]] = {}
    for target in targets:
        if target.network_id:
            addresses.setdefault(target.network_id, []).append(target.address)
    return addresses


def _to_flow_kinds(protocols: Collection[str]) -> FlowKind:
    datagrams = FlowKind.DATAGRAMS if "udp" in protocols else FlowKind(0)
    return datagrams | (FlowKind.STREAMS if {*protocols} - {"udp"} else FlowKind(0))


def _parse_host_target(target: str) -> FlowTarget:
    return FlowTarget("", *parse_target(target))


async def _delete_on_network(
    env: OverlayEnv,
    network_id: str,
    addresses: Collection[str],
    kinds: FlowKind,
    *,
    skip_idle: bool = False,
) -> None:
    """Delete flows in the namespaces of a network's containers, and in the ingress sandbox."""
    container_ids = [
        sandbox.container_id for sandbox in env.store.list_attached_sandboxes(network_id)
    ]
    client_paths = [
        env.links.namespace_path(container_id)
        for container_id in container_ids
        if container_id not in SYSTEM_SANDBOXES
    ]
    await _delete_in_namespaces(env, client_paths, addresses, kinds, skip_idle=skip_idle)
    if INGRESS_SANDBOX in container_ids and env.state.published_ports:
        ingress_paths = [env.links.namespace_path(INGRESS_SANDBOX)]
        await _delete_in_namespaces(env, ingress_paths, addresses, kinds)


async def _delete_in_namespaces(
    env: OverlayEnv,
    paths: Sequence[str],
    addresses: Collection[str],
    kinds: FlowKind,
    port: int = 0,
    *,
    skip_idle: bool = False,
) -> None:
    if not paths or not addresses:
        return
    errors = await env.flows.delete(paths, addresses, kinds, port, skip_idle=skip_idle)
    for path, error in errors.items():
        log.warning("network.flows_remain", place=path, error=error.message)


# The rest of this module resets connections to targets whose weight has dropped to 0.
#
# A rollout sets the weight of its canary or stable tasks to 0 to take them out of service.
#
# Clients with long-lived connections would otherwise stay on a failed canary, or on the old
# version, for as long as those tasks run. Only connections through a VIP or a published port are
# reset. Direct connections to a task's IP (preview traffic, Prometheus, HTTP gateway) stay open.

GRACE_PERIOD_TICKS: Final = 5
"""The shortest grace period for in-flight requests, in `reset_zero_weight_connections` calls.

The agent calls that function once per second. A service's `drain_s` lengthens the period.
"""


def _track_zero_weights(
    env: OverlayEnv,
    network_id: str,
    removed: Iterable[str],
    weights: Mapping[str, Mapping[str, int]],
    services: Iterable[OverlayService],
) -> None:
    """Track the targets whose weight is 0, and stop tracking the `removed` addresses."""
    ticks_left = env.state.zero_weight_ticks_left
    for address in removed:
        ticks_left.pop(FlowTarget(network_id, address), None)
    drains_s = {vip: service.drain_s for service in services for vip in service.addresses}
    for vip, targets in weights.items():
        grace_ticks = max(GRACE_PERIOD_TICKS, drains_s[vip])
        for address, weight in targets.items():
            if not weight:
                ticks_left.setdefault(FlowTarget(network_id, address), grace_ticks)
            elif ticks_left:
                ticks_left.pop(FlowTarget(network_id, address), None)


async def reset_zero_weight_connections(env: OverlayEnv) -> None:
    """Reset the connections to targets whose grace period has just expired."""
    expired: dict[str, set[str]] = {}
    for target, ticks in env.state.zero_weight_ticks_left.items():
        env.state.zero_weight_ticks_left[target] = ticks - 1
        if not ticks:
            expired.setdefault(target.network_id, set()).add(target.address)
    for network_id, addresses in expired.items():
        await _reset_on_network(env, network_id, addresses)


async def _reset_on_network(env: OverlayEnv, network_id: str, addresses: Collection[str]) -> None:
    sandboxes = env.store.list_attached_sandboxes(network_id)
    paths = [env.links.namespace_path(sandbox.container_id) for sandbox in sandboxes]
    # The host forwards traffic from published ports to local tasks over `docker_gwbridge`.
    gwbridge_addresses = [
        address
        for sandbox in sandboxes
        if any(
            endpoint.network_id == network_id and overlay_address in addresses
            for endpoint in sandbox.endpoints
            for overlay_address in endpoint.addresses
        )
        for endpoint in sandbox.endpoints
        if endpoint.is_hidden
        for address in endpoint.addresses
    ]
    errors = await env.flows.reset(paths, addresses) if paths else {}
    ports = {port for _, port in env.state.published_ports}
    if gwbridge_addresses and ports:
        errors |= await env.flows.reset([HOST_NETNS], gwbridge_addresses, ports)
    for path, error in errors.items():
        log.warning("network.flows_remain", place=path, error=error.message)
