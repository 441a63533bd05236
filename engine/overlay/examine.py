"""Compare overlay networks in the kernel with the managers' last updates."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from contextlib import AsyncExitStack

from engine.core.overlay import esp
from engine.core.overlay.balance import TABLE
from engine.core.overlay.difference_lines import difference_lines
from engine.core.overlay.discovery import service_entries
from engine.core.overlay.overlay import TablesChange, difference
from engine.networks.record import NetworkRecord, SandboxRecord
from engine.networks.resolver import needs_resolver
from engine.networks.sandbox import GATEWAY_SANDBOX
from engine.overlay.encryption import desired_encryption, encryption_change, is_encrypted
from engine.overlay.env import OverlayEnv
from engine.overlay.ingress_examine import examine_ingress, slot_lines
from engine.overlay.namespace import network_state, overlay_networks
from engine.overlay.source_guard import examine_sources
from engine.overlay.state import NetworkState
from engine.overlay.tunnel_guard import examine_guard


async def examine(env: OverlayEnv) -> list[str]:
    """Return a line for each difference, [] if there is none.

    Covers namespaces, tunnels, forwarding and neighbour tables, balanced addresses, published
    ports, DNS answers, encryption, and the HTTP gateway. A second look, with all networks locked,
    rules out changes that were in progress.
    Errors:  Internal.
    """
    of_gateway = [] if env.state.gateway is None else await env.state.gateway.examine()
    found = await _differences(env)
    if not found:
        return of_gateway
    async with AsyncExitStack() as stack:
        for network_id in sorted(each.id for each in overlay_networks(env)):
            await stack.enter_async_context(env.state.lock(network_id))
        lasting = set(await _differences(env))
    return [each for each in found if each in lasting] + of_gateway


async def _differences(env: OverlayEnv) -> list[str]:
    found: list[str] = []
    spaces = await env.namespaces.keys()
    networks = overlay_networks(env)
    for network in networks:
        found += await _space(env, network, has_space=network.id in spaces)
        found += _names(env, network, network_state(env, network))
        if network.is_ingress:
            found += await examine_ingress(env, network)
    found += await examine_guard(env)
    strays = spaces - {each.id for each in networks}
    found += [f"namespace {each}: belongs to no known network" for each in sorted(strays)]
    for box in env.store.all_sandboxes():
        found += await _balance(env, box)
        found += await _resolver(env, box)
    if any(map(is_encrypted, networks)):
        found += await _encryption(env)
    return found


async def _space(env: OverlayEnv, network: NetworkRecord, *, has_space: bool) -> list[str]:
    known = network_state(env, network)
    is_used = bool(env.store.sandboxes_on(network.id))
    if is_used and not has_space:
        return [f"network {network.name}: its namespace is missing"]
    if has_space and not is_used:
        return [f"network {network.name}: its namespace exists without a container on it"]
    if not has_space:
        return []
    assert network.overlay is not None
    vnis = await env.namespaces.tunnels(network.id)
    wanted = {each.vni for each in network.overlay.tunnels}
    lines = difference_lines(wanted, vnis, "tunnel ")
    ports = await env.namespaces.ports(network.id)
    lines += [
        f"the link of container {box.container_name} is missing"
        for box in env.store.sandboxes_on(network.id)
        for endpoint in box.endpoints
        if endpoint.network_id == network.id and endpoint.link not in ports
    ]
    present = await env.namespaces.tables(network.id)
    if _is_untold(known):
        lines.append("no update from the managers since the daemon's start")
    else:
        lines += _change_lines(difference(present, known.peers.tables()))
    lines += await examine_sources(env, network, known)
    return [f"network {network.name}: {line}" for line in lines]


def _is_untold(known: NetworkState) -> bool:
    """Tell whether the kernel's tables still date from the previous daemon run."""
    return not (known.is_synced or known.members or known.services)


def _change_lines(change: TablesChange) -> Iterator[str]:
    for (vni, mac), node in change.forwarding.items():
        yield f"forwarding of {mac} on VNI {vni} should lead to {node}"
    for vni, mac in change.removed_forwarding:
        yield f"unexpected forwarding of {mac} on VNI {vni}"
    for (vni, address), mac in change.neighbours.items():
        yield f"neighbour {address} on VNI {vni} should be {mac}"
    for vni, address in change.removed_neighbours:
        yield f"unexpected neighbour {address} on VNI {vni}"


async def _encryption(env: OverlayEnv) -> list[str]:
    wanted = desired_encryption(env)
    guarded = await env.encryption.guarded_vnis()
    lines = [f"tunnel {vni} is not guarded" for vni in sorted(wanted.vnis - guarded)]
    lines += [f"unexpected guard of tunnel {vni}" for vni in sorted(guarded - wanted.vnis)]
    if wanted.tunnels and wanted.keys is None:
        lines.append("the managers have sent no keys")
    change = await encryption_change(env, wanted)
    lines += _state_lines(change) if wanted.keys is not None or not wanted.tunnels else []
    return [f"encryption: {line}" for line in lines]


def _state_lines(change: esp.AssociationsChange) -> Iterator[str]:
    for source, target, spi in change.states:
        yield f"state {spi:#010x} from {source} to {target} is missing"
    for source, target, spi in change.removed_states:
        yield f"unexpected state {spi:#010x} from {source} to {target}"
    for (source, target, port), spi in change.policies.items():
        yield f"packets from {source} to {target} port {port} should use state {spi:#010x}"
    for source, target, port in change.removed_policies:
        yield f"unexpected policy from {source} to {target} port {port}"


async def _balance(env: OverlayEnv, box: SandboxRecord) -> list[str]:
    known = [network_state(env, each) for each in overlay_networks(env, box)]
    if not known or box.container_id == GATEWAY_SANDBOX:
        return []
    if any(map(_is_untold, known)):
        return []
    wanted: dict[str, Mapping[str, int]] = {}
    for each in known:
        wanted |= each.targets_by_address()
    path = env.links.namespace_path(box.container_id)
    present = await env.nft.slots(path, TABLE)
    return [*slot_lines(f"container {box.container_name}", wanted, present)]


async def _resolver(env: OverlayEnv, box: SandboxRecord) -> list[str]:
    """Query the container's resolver from inside its sandbox, if it has one."""
    if box.is_left or not needs_resolver(box):
        return []
    path = env.links.namespace_path(box.container_id)
    ways = await env.name_servers.probe(path)
    return [
        f"container {box.container_name}: the resolver does not answer over {way}" for way in ways
    ]


def _names(env: OverlayEnv, network: NetworkRecord, known: NetworkState) -> Iterable[str]:
    for service_id, service in known.services.items():
        for owner, entry in service_entries(service_id, service, known.members).items():
            if not env.store.dns.has(f"{network.id}/{owner}", network.id, entry):
                yield f"network {network.name}: no DNS entry for {', '.join(entry.names)}"
