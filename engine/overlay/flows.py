"""Delete conntrack entries that would keep clients on removed targets.

Conntrack keeps a flow on its target for as long as the client sends. If the target is gone, its
flows are deleted immediately. If it is retired (it only left its service), its flows may finish: a
stopping task has its grace period, and a task of a lost node stays a member until its fate is
known. Datagram flows get a fixed time, streams as long as the target replies.

After a deletion, conntrack treats the client's next packet as the first one: datagrams and new
streams go to another target, while the rest of an old stream is refused.

The agent calls `delete_unanswered_flows` every second, and `age_flows` every few seconds. A
target's age is the number of `age_flows` calls since it retired or went away:

    age  every second                       in `age_flows`
    0    retired: stuck; gone: all streams  nothing, since the interval may have just started
    1    the same                           the grace has lasted a full interval. Retired: datagrams
                                            and stuck streams; gone: all flows, for the last time
    2+   nothing                            retired: stuck streams
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence

import structlog

from engine.core.overlay.mesh import Port
from engine.networks.record import EndpointRecord, SandboxRecord
from engine.networks.sandbox import HOST, INGRESS_SANDBOX, OWN_SANDBOXES
from engine.overlay.env import OverlayEnv
from engine.overlay.state import Flow
from engine.overlay.zero_weight import record_weights
from engine.ports.flows import FlowKind

log = structlog.get_logger(__name__)

# The age at which a target's grace ends.
_GRACE_AGE = 1


async def delete_flows(env: OverlayEnv, network_id: str, addresses: Collection[str]) -> None:
    """Delete flows to targets that left a network; clients are balanced again, or reset.

    Namespaces without an open socket for datagrams, and streams that are idle, are skipped here;
    `age_flows` deletes their flows later.
    """
    state = env.state
    for address in addresses:
        state.retired.pop(Flow(network_id, address), None)
        state.gone[Flow(network_id, address)] = 0
    await _delete_on_network(env, network_id, addresses, FlowKind.ALL, by_sockets=True)


async def delete_flows_to_endpoints(env: OverlayEnv, endpoints: Iterable[EndpointRecord]) -> None:
    """Delete the host's flows to removed endpoints, whose addresses may be reused."""
    protocols = {protocol for protocol, _ in env.state.published_ports}
    addresses = [
        address for endpoint in endpoints if endpoint.is_hidden for address in endpoint.addresses
    ]
    if protocols:
        await _delete(env, [HOST], addresses, _flow_kinds(protocols))


def retire_targets(
    env: OverlayEnv,
    network_id: str,
    before: Mapping[str, Mapping[str, int]],
    after: Mapping[str, Mapping[str, int]],
) -> None:
    """Record the targets that left services of a network. Both arguments are by virtual address."""
    old_targets = {target for targets in before.values() for target in targets}
    new_targets = {target for targets in after.values() for target in targets}
    _retire(env, (Flow(network_id, address) for address in old_targets - new_targets))
    record_weights(env, network_id, old_targets - new_targets, after.values())
    env.state.reinstate(Flow(network_id, address) for address in new_targets)


async def retire_published(
    env: OverlayEnv, port: Port, before: Collection[str], after: Collection[str]
) -> None:
    """Record the targets ("address . port") that left a published port of the host.

    Flows to containers that no longer exist are deleted immediately.
    """
    flows = [_host_flow(target) for target in {*before} - {*after}]
    env.state.reinstate(_host_flow(target) for target in after)
    present = {address for sandbox in env.store.all_sandboxes() for address in _addresses(sandbox)}
    # A container that still exists serves or closes its streams itself.
    if port[0] == "udp":
        _retire(env, (flow for flow in flows if flow.address in present))
    elif via_ingress := [flow.address for flow in flows if flow.address in _ingress_addresses(env)]:
        # New streams to the sandbox would be refused, though this node may still have tasks.
        await _delete(env, [HOST], via_ingress, FlowKind.UNANSWERED, port[1])
    lost = [flow.address for flow in flows if flow.address not in present]
    if lost:
        await _delete(env, [HOST], lost, _flow_kinds({port[0]}))


async def delete_unanswered_flows(env: OverlayEnv) -> None:
    """Delete streams to recently retired targets that do not answer."""
    state = env.state
    recent = [flow for flow, age in state.retired.items() if age <= _GRACE_AGE]
    for network_id, addresses in _group_by_network(recent).items():
        await _delete_on_network(env, network_id, addresses, FlowKind.STUCK, by_sockets=True)
    for network_id, addresses in _group_by_network(state.gone).items():
        await _delete_on_network(env, network_id, addresses, FlowKind.STREAMS, by_sockets=True)


async def age_flows(env: OverlayEnv) -> None:
    """Delete flows to targets that were already retired or gone at the previous call.

    For retired targets: datagram flows and unanswered streams. For gone targets: all flows.
    """
    state = env.state
    due = [flow for flow, age in state.retired.items() if age == _GRACE_AGE]
    overdue = [flow for flow, age in state.retired.items() if age > _GRACE_AGE]
    gone = [flow for flow, age in state.gone.items() if age == _GRACE_AGE]
    state.retired = {flow: age + 1 for flow, age in state.retired.items()}
    state.gone = {flow: age + 1 for flow, age in state.gone.items() if flow not in gone}
    for flow in due:
        if not flow.network_id:
            state.retired.pop(flow, None)
            await _delete(env, [HOST], [flow.address], FlowKind.DATAGRAMS, flow.port)
    for network_id, addresses in _group_by_network(due).items():
        await _delete_on_network(env, network_id, addresses, FlowKind.DATAGRAMS | FlowKind.STUCK)
    for network_id, addresses in _group_by_network(overdue).items():
        await _delete_on_network(env, network_id, addresses, FlowKind.STUCK, by_sockets=True)
    for network_id, addresses in _group_by_network(gone).items():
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


def _flow_kinds(protocols: Collection[str]) -> FlowKind:
    datagrams = FlowKind.DATAGRAMS if "udp" in protocols else FlowKind(0)
    return datagrams | (FlowKind.STREAMS if {*protocols} - {"udp"} else FlowKind(0))


def _host_flow(target: str) -> Flow:
    address, _, port = target.partition(" . ")
    return Flow("", address, int(port))


async def _delete_on_network(
    env: OverlayEnv,
    network_id: str,
    addresses: Collection[str],
    kinds: FlowKind,
    *,
    by_sockets: bool = False,
) -> None:
    """Delete flows in the namespaces of a network's containers, and in the ingress sandbox."""
    ids = [sandbox.container_id for sandbox in env.store.sandboxes_on(network_id)]
    client_paths = [
        env.links.namespace_path(container_id)
        for container_id in ids
        if container_id not in OWN_SANDBOXES
    ]
    await _delete(env, client_paths, addresses, kinds, by_sockets=by_sockets)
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
    by_sockets: bool = False,
) -> None:
    if not paths or not addresses:
        return
    failed = await env.flows.delete(paths, addresses, kinds, port, by_sockets=by_sockets)
    for path, error in failed.items():
        log.warning("network.flows_remain", place=path, error=error.message)
