"""Delete conntrack entries (flows) that would pin clients to removed load-balancing targets.

A target is a task that receives a service's traffic.
Conntrack keeps a flow on its target for as long as the client sends packets. Two cases differ:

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

import structlog

from engine.core.overlay.mesh import Port
from engine.networks.record import EndpointRecord, SandboxRecord
from engine.networks.sandbox import HOST_NETNS, INGRESS_SANDBOX, SYSTEM_SANDBOXES
from engine.overlay.env import OverlayEnv
from engine.overlay.state import Flow
from engine.overlay.zero_weight import record_weights
from engine.ports.flows import FlowKind

log = structlog.get_logger(__name__)

# The age at which a target's grace period ends.
_GRACE_AGE = 1


async def delete_flows(env: OverlayEnv, network_id: str, addresses: Collection[str]) -> None:
    """Delete flows to targets that left a network; clients are balanced again, or reset.

    Namespaces without an open UDP socket, and idle TCP connections, are skipped here;
    `age_flows` deletes their flows later.
    """
    state = env.state
    for address in addresses:
        state.retired.pop(Flow(network_id, address), None)
        state.deleted[Flow(network_id, address)] = 0
    await _delete_on_network(env, network_id, addresses, FlowKind.ALL, skip_idle=True)


async def delete_flows_to_endpoints(env: OverlayEnv, endpoints: Iterable[EndpointRecord]) -> None:
    """Delete the host's flows to removed endpoints, whose addresses may be reused."""
    protocols = {protocol for protocol, _ in env.state.published_ports}
    addresses = [
        address for endpoint in endpoints if endpoint.is_hidden for address in endpoint.addresses
    ]
    if protocols:
        await _delete(env, [HOST_NETNS], addresses, _to_flow_kinds(protocols))


def retire_targets(
    env: OverlayEnv,
    network_id: str,
    previous: Mapping[str, Mapping[str, int]],
    current: Mapping[str, Mapping[str, int]],
) -> None:
    """Record the targets that left their services. `previous` and `current` are keyed by VIP."""
    old_targets = {target for targets in previous.values() for target in targets}
    new_targets = {target for targets in current.values() for target in targets}
    _retire(env, (Flow(network_id, address) for address in old_targets - new_targets))
    record_weights(env, network_id, old_targets - new_targets, current.values())
    env.state.cancel_expiry(Flow(network_id, address) for address in new_targets)


async def retire_published_targets(
    env: OverlayEnv, port: Port, previous: Collection[str], current: Collection[str]
) -> None:
    """Record the targets ("address . port") that left a published port of the host.

    Flows to containers that no longer exist are deleted immediately.
    """
    protocol, number = port
    flows = [_parse_host_flow(target) for target in {*previous} - {*current}]
    env.state.cancel_expiry(_parse_host_flow(target) for target in current)
    live_addresses = {
        address for sandbox in env.store.all_sandboxes() for address in _addresses(sandbox)
    }
    # A container that still exists finishes or closes its TCP connections itself.
    if protocol == "udp":
        _retire(env, (flow for flow in flows if flow.address in live_addresses))
    elif via_ingress := [flow.address for flow in flows if flow.address in _ingress_addresses(env)]:
        # The ingress sandbox would refuse pending connections, but local tasks may accept them.
        await _delete(env, [HOST_NETNS], via_ingress, FlowKind.UNANSWERED, number)
    deleted_addresses = [flow.address for flow in flows if flow.address not in live_addresses]
    if deleted_addresses:
        await _delete(env, [HOST_NETNS], deleted_addresses, _to_flow_kinds({protocol}))


async def delete_unanswered_flows(env: OverlayEnv) -> None:
    """Delete stuck TCP flows to recently retired targets, and TCP flows to deleted targets."""
    state = env.state
    recent = [flow for flow, age in state.retired.items() if age <= _GRACE_AGE]
    for network_id, addresses in _group_by_network(recent).items():
        await _delete_on_network(env, network_id, addresses, FlowKind.STUCK, skip_idle=True)
    for network_id, addresses in _group_by_network(state.deleted).items():
        await _delete_on_network(env, network_id, addresses, FlowKind.STREAMS, skip_idle=True)


async def age_flows(env: OverlayEnv) -> None:
    """Increment the age of retired and deleted targets, and delete their expired flows.

    For retired targets these are UDP flows and stuck TCP flows; for deleted targets, all flows.
    """
    state = env.state
    grace_ended = [flow for flow, age in state.retired.items() if age == _GRACE_AGE]
    past_grace = [flow for flow, age in state.retired.items() if age > _GRACE_AGE]
    deleted = [flow for flow, age in state.deleted.items() if age == _GRACE_AGE]
    state.retired = {flow: age + 1 for flow, age in state.retired.items()}
    state.deleted = {flow: age + 1 for flow, age in state.deleted.items() if flow not in deleted}
    for flow in grace_ended:
        if not flow.network_id:
            state.retired.pop(flow, None)
            await _delete(env, [HOST_NETNS], [flow.address], FlowKind.DATAGRAMS, flow.port)
    for network_id, addresses in _group_by_network(grace_ended).items():
        await _delete_on_network(env, network_id, addresses, FlowKind.DATAGRAMS | FlowKind.STUCK)
    for network_id, addresses in _group_by_network(past_grace).items():
        await _delete_on_network(env, network_id, addresses, FlowKind.STUCK, skip_idle=True)
    for network_id, addresses in _group_by_network(deleted).items():
        await _delete_on_network(env, network_id, addresses, FlowKind.ALL)


def _ingress_addresses(env: OverlayEnv) -> list[str]:
    sandbox = env.store.sandbox(INGRESS_SANDBOX)
    return _addresses(sandbox) if sandbox is not None else []


def _addresses(sandbox: SandboxRecord) -> list[str]:
    return [address for endpoint in sandbox.endpoints for address in endpoint.addresses]


def _retire(env: OverlayEnv, flows: Iterable[Flow]) -> None:
    for flow in flows:
        env.state.retired.setdefault(flow, 0)


def _group_by_network(flows: Iterable[Flow]) -> dict[str, list[str]]:
    """Return the addresses by network, without flows from the host to published ports."""
    addresses: dict[str, list[str]] = {}
    for flow in flows:
        if flow.network_id:
            addresses.setdefault(flow.network_id, []).append(flow.address)
    return addresses


def _to_flow_kinds(protocols: Collection[str]) -> FlowKind:
    datagrams = FlowKind.DATAGRAMS if "udp" in protocols else FlowKind(0)
    return datagrams | (FlowKind.STREAMS if {*protocols} - {"udp"} else FlowKind(0))


def _parse_host_flow(target: str) -> Flow:
    address, _, port = target.partition(" . ")
    return Flow("", address, int(port))


async def _delete_on_network(
    env: OverlayEnv,
    network_id: str,
    addresses: Collection[str],
    kinds: FlowKind,
    *,
    skip_idle: bool = False,
) -> None:
    """Delete flows in the namespaces of a network's containers, and in the ingress sandbox."""
    ids = [sandbox.container_id for sandbox in env.store.sandboxes_on(network_id)]
    client_paths = [
        env.links.namespace_path(container_id)
        for container_id in ids
        if container_id not in SYSTEM_SANDBOXES
    ]
    await _delete(env, client_paths, addresses, kinds, skip_idle=skip_idle)
    if INGRESS_SANDBOX in ids and env.state.published_ports:
        ingress_paths = [env.links.namespace_path(INGRESS_SANDBOX)]
        await _delete(env, ingress_paths, addresses, kinds)


async def _delete(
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
