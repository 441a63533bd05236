"""Delete connection-tracking entries that would keep clients on removed targets.

Connection tracking keeps a flow on its target for as long as the client sends. If the target is
gone, its flows are deleted at once. If the target only left its service, its flows may finish: an
ending task has its grace period, and a task of a lost node stays a member until its fate is known.
Datagram flows get a fixed time, streams as long as the target answers.

After a deletion, connection tracking treats the client's next packet as the first one: datagrams
and new streams go to another target, while the rest of an old stream is refused.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence

import structlog

from engine.core.overlay.mesh import Port
from engine.networks.record import EndpointRecord, SandboxRecord
from engine.networks.sandbox import HOST, INGRESS_SANDBOX, OWN_SANDBOXES
from engine.overlay.env import OverlayEnv
from engine.overlay.state import Flow
from engine.overlay.unweighted import note_weights
from engine.ports.flows import FlowKind

log = structlog.get_logger(__name__)


async def delete_flows(env: OverlayEnv, network_id: str, addresses: Collection[str]) -> None:
    """Delete flows to targets that left a network; clients are balanced again, or reset.

    Namespaces without an open socket for datagrams, and streams that are idle, are skipped here;
    `age_flows` deletes their flows later.
    """
    state = env.state
    for each in addresses:
        state.retired.pop(Flow(network_id, each), None)
        state.gone[Flow(network_id, each)] = 0
    await _delete_on_network(env, network_id, addresses, FlowKind.ALL, by_sockets=True)


async def delete_flows_to_endpoints(env: OverlayEnv, endpoints: Iterable[EndpointRecord]) -> None:
    """Delete the host's flows to removed endpoints, whose addresses may be reused."""
    protocols = {protocol for protocol, _ in env.state.published_ports}
    addresses = [address for each in endpoints if each.is_hidden for address in each.addresses]
    if protocols:
        await _delete(env, [HOST], addresses, _all_of(protocols))


def retire_targets(
    env: OverlayEnv,
    network_id: str,
    before: Mapping[str, Mapping[str, int]],
    after: Mapping[str, Mapping[str, int]],
) -> None:
    """Note the targets that left services of a network. Both arguments are by virtual address."""
    had = {target for targets in before.values() for target in targets}
    has = {target for targets in after.values() for target in targets}
    _retire(env, (Flow(network_id, each) for each in had - has))
    note_weights(env, network_id, had - has, after.values())
    env.state.reinstate(Flow(network_id, each) for each in has)


async def retire_published(
    env: OverlayEnv, port: Port, before: Collection[str], after: Collection[str]
) -> None:
    """Note the targets ("address . port") that left a published port of the host.

    Flows to containers that no longer exist are deleted at once.
    """
    flows = [_host_flow(each) for each in {*before} - {*after}]
    env.state.reinstate(_host_flow(each) for each in after)
    present = {each for box in env.store.all_sandboxes() for each in _addresses(box)}
    # A container that still exists answers or ends its streams itself.
    if port[0] == "udp":
        _retire(env, (each for each in flows if each.address in present))
    elif has_left := [each.address for each in flows if each.address in _of_sandbox(env)]:
        # New streams to the sandbox would be refused, though this node may still have tasks.
        await _delete(env, [HOST], has_left, FlowKind.UNANSWERED, port[1])
    lost = [each.address for each in flows if each.address not in present]
    if lost:
        await _delete(env, [HOST], lost, _all_of({port[0]}))


async def delete_unanswered_flows(env: OverlayEnv) -> None:
    """Delete streams to recently retired targets that do not answer."""
    state = env.state
    young = [flow for flow, age in state.retired.items() if age <= 1]
    for network_id, addresses in _by_network(young).items():
        await _delete_on_network(env, network_id, addresses, FlowKind.STUCK, by_sockets=True)
    for network_id, addresses in _by_network(state.gone).items():
        await _delete_on_network(env, network_id, addresses, FlowKind.STREAMS, by_sockets=True)


async def age_flows(env: OverlayEnv) -> None:
    """Delete flows to targets that were already retired or gone at the previous call.

    For retired targets: datagram flows and unanswered streams. For gone targets: all flows.
    """
    state = env.state
    young = [flow for flow, age in state.retired.items() if age == 1]
    old = [flow for flow, age in state.retired.items() if age > 1]
    gone = [flow for flow, age in state.gone.items() if age == 1]
    state.retired = {flow: age + 1 for flow, age in state.retired.items()}
    state.gone = {flow: age + 1 for flow, age in state.gone.items() if flow not in gone}
    for flow in young:
        if not flow.network_id:
            state.retired.pop(flow, None)
            await _delete(env, [HOST], [flow.address], FlowKind.DATAGRAMS, flow.port)
    for network_id, addresses in _by_network(young).items():
        await _delete_on_network(env, network_id, addresses, FlowKind.DATAGRAMS | FlowKind.STUCK)
    for network_id, addresses in _by_network(old).items():
        await _delete_on_network(env, network_id, addresses, FlowKind.STUCK, by_sockets=True)
    for network_id, addresses in _by_network(gone).items():
        await _delete_on_network(env, network_id, addresses, FlowKind.ALL)


def _of_sandbox(env: OverlayEnv) -> list[str]:
    box = env.store.sandbox(INGRESS_SANDBOX)
    return _addresses(box) if box is not None else []


def _addresses(box: SandboxRecord) -> list[str]:
    return [address for each in box.endpoints for address in each.addresses]


def _retire(env: OverlayEnv, flows: Iterable[Flow]) -> None:
    for each in flows:
        env.state.retired.setdefault(each, 0)


def _by_network(flows: Iterable[Flow]) -> dict[str, list[str]]:
    """Return the addresses by network, without flows from the host to published ports."""
    found: dict[str, list[str]] = {}
    for flow in flows:
        if flow.network_id:
            found.setdefault(flow.network_id, []).append(flow.address)
    return found


def _all_of(protocols: Collection[str]) -> FlowKind:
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
    ids = [each.container_id for each in env.store.sandboxes_on(network_id)]
    own = [env.links.namespace_path(each) for each in ids if each not in OWN_SANDBOXES]
    await _delete(env, own, addresses, kinds, by_sockets=by_sockets)
    if INGRESS_SANDBOX in ids and env.state.published_ports:
        passing = [env.links.namespace_path(INGRESS_SANDBOX)]
        await _delete(env, passing, addresses, kinds)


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
