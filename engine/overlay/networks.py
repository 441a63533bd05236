"""Apply the managers' description of overlay networks: networks, members and services.

A member is an endpoint on the network, on any node; a target is a member that receives a service's
traffic. A service's usable targets exclude the targets on unreachable nodes.

Calls for one network are serialized. A network's state is kept only in memory until the first local
container joins, and is then programmed into the kernel.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence

from msgspec.structs import replace

from engine.networks.record import NetworkRecord
from engine.networks.sandbox import GATEWAY_SANDBOX
from engine.overlay.balance import update_balancers
from engine.overlay.core.discovery import (
    build_dns_entry,
    build_service_entries,
    service_dns_key,
    targets_by_address,
    to_peer,
)
from engine.overlay.core.primaries import PrimaryChoice, follow_report
from engine.overlay.encryption import is_encrypted, sync_encryption
from engine.overlay.env import OverlayEnv
from engine.overlay.filters import list_tunnel_ports, update_tunnel_senders
from engine.overlay.flows import delete_flows, retire_targets
from engine.overlay.namespace import (
    close_unused_namespace,
    get_network_state,
    reconcile_tables,
    update_namespace,
)
from engine.overlay.state import NetworkState
from skep.api.types.networking.overlay import Member, OverlayService, TargetsChange, canary_side_id


async def put_overlay(env: OverlayEnv, record: NetworkRecord) -> None:
    """Create or update an overlay network. Errors: Internal."""
    assert record.overlay is not None
    async with env.store.change_lock:
        if env.store.find(record.id) == record:
            return
        if record.overlay.port not in (ports := list_tunnel_ports(env)):
            await env.firewall.block_tunnel_ports(ports | {record.overlay.port})
        await env.store.put(record)
    async with env.state.lock(record.id):
        net_state = get_network_state(env, record)
        if net_state.is_open:
            await update_namespace(env, record, net_state)


async def remove_overlay(env: OverlayEnv, network_id: str) -> bool:
    """Remove a network; return False if local containers still use it. Errors: Internal."""
    async with env.store.change_lock:
        network = env.store.find(network_id)
        if network is None or network.overlay is None:
            await close_unused_namespace(env, network_id)
            return True
        if env.store.list_attached_sandboxes(network_id):
            return False
        if env.store.lock(GATEWAY_SANDBOX).locked():
            return False  # the HTTP gateway may still be disconnecting from the network
        net_state = get_network_state(env, network)
        for service_id in list(net_state.services):
            del net_state.services[service_id]
            _update_usable_service(env, network_id, net_state, service_id)
        for member_id in net_state.members:
            env.store.dns.drop(_dns_key(network_id, member_id))
        await env.store.drop(network)
        if network.overlay.port not in (ports := list_tunnel_ports(env)):
            await env.firewall.block_tunnel_ports(ports)
        # The last container may still be leaving the network.
        await close_unused_namespace(env, network_id)
        env.state.forget(network_id)
        return True


async def set_members(
    env: OverlayEnv,
    network_id: str,
    changes: Mapping[str, Member | None],
    *,
    replace_all: bool = False,
) -> None:
    """Update members of a network; None removes a member.

    With `replace_all`, `changes` replaces all members and the kernel's tables are reconciled.
    Errors:  NoSuchNetwork, Internal.
    """
    network = env.store.get(network_id)
    async with env.state.lock(network.id):
        net_state = get_network_state(env, network)
        if replace_all:
            changes = {**dict.fromkeys(net_state.members), **changes}
        removed_addresses = [
            address
            for member_id, member in changes.items()
            if member is None and member_id in net_state.members
            for address in net_state.members[member_id].addresses
        ]
        for member_id, member in changes.items():
            _store_member(env, network_id, net_state, member_id, member)
            if member is not None:
                env.state.cancel_flow_deletion(network_id, member.addresses)
        env.state.notify_routes_changed(net_state)
        old_nodes = net_state.peers.nodes
        change = net_state.peers.update(
            {id_: to_peer(net_state.members.get(id_), env.state.node_id) for id_ in changes}
        )
        if not net_state.is_open:
            return
        if replace_all or old_nodes != net_state.peers.nodes or net_state.addressing.accepts_both:
            await update_tunnel_senders(env, network, net_state)
            if is_encrypted(network):
                await sync_encryption(env)
        if replace_all:
            await reconcile_tables(env, network, net_state)
        else:
            await env.namespaces.update_tables(network.id, change)
        if removed_addresses:
            in_use = {
                address for member in net_state.members.values() for address in member.addresses
            }
            await delete_flows(
                env, network.id, [address for address in removed_addresses if address not in in_use]
            )


async def set_services(
    env: OverlayEnv,
    network_id: str,
    changes: Mapping[str, OverlayService | None],
    *,
    replace_all: bool = False,
) -> None:
    """Update services of a network; None removes a service.

    The services' targets must be known members. With `replace_all`, `changes` replaces all
    services.
    Errors:  NoSuchNetwork.
    """
    network = env.store.get(network_id)
    async with env.state.lock(network.id):
        net_state = get_network_state(env, network)
        if replace_all:
            changes = {**dict.fromkeys(net_state.services), **changes}
        old_targets: dict[str, Mapping[str, int]] = {}
        new_targets: dict[str, Mapping[str, int]] = {}
        for service_id, service in changes.items():
            if (existing := net_state.services.get(service_id)) is not None:
                if (group := existing.group) is not None:
                    # Members are never retired: a reset needs the flows that this would delete.
                    existing = replace(existing, targets=group.select_targets(existing.targets, ""))
                old_targets |= targets_by_address(existing, net_state.members)
            if service is None:
                net_state.services.pop(service_id, None)
            else:
                net_state.services[service_id] = service
                new_targets |= targets_by_address(service, net_state.members)
        env.state.notify_routes_changed(net_state)
        retire_targets(env, network_id, old_targets, new_targets, filter(None, changes.values()))
        # Store all services before computing their usable targets, because during a rollout the
        # result also depends on the canary service.
        for service_id in changes:
            _update_usable_service(env, network_id, net_state, service_id)
            if (usable := net_state.filtered_services.get(service_id)) is not None:
                new_targets |= targets_by_address(usable, net_state.members)
        net_state.is_synced = net_state.is_synced or replace_all
        sandboxes = env.store.list_attached_sandboxes(network_id)
        await update_balancers(env, sandboxes, new_targets, old_targets.keys() - new_targets.keys())


async def set_targets(env: OverlayEnv, network_id: str, changes: Sequence[TargetsChange]) -> None:
    """Add and remove targets of known services.

    While all nodes are reachable, the cost is proportional to the change, not to the service size.
    Added targets must be known members. Removed targets may already have left the network.
    Errors:  NoSuchNetwork.
    """
    network = env.store.get(network_id)
    async with env.state.lock(network.id):
        net_state = get_network_state(env, network)
        removed_targets: dict[str, Mapping[str, int]] = {}
        new_targets: dict[str, Mapping[str, int]] = {}
        # If a removed target is no longer a member, its address is unknown, so all targets of the
        # service are replaced. The same applies to a service with unreachable targets.
        replaced_ids: set[str] = set()
        for change in changes:
            service = net_state.services.get(change.service_id)
            if service is None:
                continue
            service_with_removed = replace(service, targets=dict.fromkeys(change.removed, 0))
            removed_targets |= targets_by_address(service_with_removed, net_state.members)
            service_with_added = replace(service, targets=change.targets)
            new_targets |= targets_by_address(service_with_added, net_state.members)
            updated_service = replace(
                change.update_canaries(service), targets=change.apply_to(service.targets)
            )
            net_state.services[service.id] = updated_service
            is_filtered = service.id in net_state.filtered_services or (
                net_state.filter_service(updated_service) is not updated_service
            )
            if is_filtered:
                _update_usable_service(env, network_id, net_state, service.id)
            else:
                _update_target_dns_entries(env, network_id, net_state, change)
            if is_filtered or not net_state.members.keys() >= set(change.removed):
                replaced_ids.add(service.id)
        # A filtered service's weights depend on its canary side, which may have changed after it.
        changed_ids = {change.service_id for change in changes}
        for service_id in [*net_state.filtered_services]:
            if canary_side_id(service_id) in changed_ids:
                _update_usable_service(env, network_id, net_state, service_id)
                replaced_ids.add(service_id)
        replaced_targets = _usable_targets_by_vip(net_state, replaced_ids)
        env.state.notify_routes_changed(net_state)
        services = filter(None, map(net_state.services.get, changed_ids))
        retire_targets(env, network_id, removed_targets, new_targets, services)
        weights = {
            vip: {**removed_targets.get(vip, {}), **new_targets.get(vip, {})}
            for vip in removed_targets | new_targets
            if vip not in replaced_targets
        }
        await update_balancers(
            env, env.store.list_attached_sandboxes(network_id), replaced_targets, weights=weights
        )


async def set_unreachable_nodes(
    env: OverlayEnv, network: NetworkRecord, addresses: frozenset[str]
) -> set[str]:
    """Withdraw the targets on these nodes from VIPs and DNS, and restore all other targets.

    Returns the ids of the services that have changed. Established connections to unreachable
    targets are kept, unlike connections to retired targets (see `flows.py`).
    """
    async with env.state.lock(network.id):
        net_state = env.state.find(network.id)
        if net_state is None or net_state.unreachable_addresses == addresses:
            return set()
        net_state.unreachable_addresses = addresses
        changed_ids = {
            service_id
            for service_id, service in net_state.services.items()
            if service.group is not None  # `tasks.NAME` also lists its standbys
            or net_state.filter_service(service) != net_state.get_usable_service(service_id)
        }
        for service_id in changed_ids:
            _update_usable_service(env, network.id, net_state, service_id)
        if targets := _usable_targets_by_vip(net_state, changed_ids):
            await update_balancers(env, env.store.list_attached_sandboxes(network.id), targets)
        return changed_ids


async def set_primary(
    env: OverlayEnv, network_id: str, service_id: str, choice: PrimaryChoice
) -> None:
    """Point a replication group's VIPs at the member that this node has chosen."""
    async with env.state.lock(network_id):
        net_state = env.state.find(network_id)
        if net_state is None or service_id not in net_state.primaries:
            return
        net_state.primaries[service_id] = choice
        _update_usable_service(env, network_id, net_state, service_id)
        targets = _usable_targets_by_vip(net_state, [service_id])
        await update_balancers(env, env.store.list_attached_sandboxes(network_id), targets)


def _usable_targets_by_vip(
    net_state: NetworkState, service_ids: Iterable[str]
) -> dict[str, Mapping[str, int]]:
    return {
        address: targets
        for service in filter(None, map(net_state.get_usable_service, service_ids))
        for address, targets in targets_by_address(service, net_state.members).items()
    }


def _update_target_dns_entries(
    env: OverlayEnv, network_id: str, net_state: NetworkState, change: TargetsChange
) -> None:
    """Update the DNS entries of a service's changed targets."""
    service_id = change.service_id
    dns_entries = net_state.dns_entries.setdefault(service_id, {})
    for member_id in change.removed:
        key = service_dns_key(service_id, member_id)
        if dns_entries.pop(key, None) is not None:
            env.store.dns.drop(_dns_key(network_id, key))
    service_with_changed = replace(net_state.services[service_id], targets=change.targets)
    entries = build_service_entries(service_id, service_with_changed, net_state.members)
    for key, entry in entries.items():
        if dns_entries.get(key) != entry:
            dns_entries[key] = entry
            env.store.dns.put(_dns_key(network_id, key), {network_id: entry})


def _store_member(
    env: OverlayEnv, network_id: str, net_state: NetworkState, member_id: str, member: Member | None
) -> None:
    key = _dns_key(network_id, member_id)
    if member is None:
        net_state.remove_member(member_id)
        env.store.dns.drop(key)
        return
    net_state.put_member(member_id, member)
    if member.names:
        env.store.dns.put(key, {network_id: build_dns_entry(member.names, member.addresses)})


def _update_usable_service(
    env: OverlayEnv, network_id: str, net_state: NetworkState, service_id: str
) -> None:
    """Recompute a changed or removed service's reachable targets, and replace its DNS entries."""
    net_state.filtered_services.pop(service_id, None)
    service = net_state.services.get(service_id)
    if service is None or service.group is None:
        net_state.primaries.pop(service_id, None)
    elif service_id not in net_state.primaries:
        saved = env.state.saved_primaries.pop((network_id, service_id), None)
        net_state.primaries[service_id] = saved or follow_report(service.group)
        env.state.groups_changed.notify()
    if service is not None and (usable := net_state.filter_service(service)) is not service:
        net_state.filtered_services[service_id] = usable
        service = usable if service.group is None else net_state.filter_unreachable(service)
    prefix = _dns_key(network_id, "")
    old_entries = net_state.dns_entries.get(service_id, {})
    new_entries = build_service_entries(service_id, service, net_state.members)
    for key in old_entries.keys() - new_entries.keys():
        env.store.dns.drop(prefix + key)
    for key, entry in new_entries.items():
        if old_entries.get(key) != entry:
            env.store.dns.put(prefix + key, {network_id: entry})
    if service is None:
        net_state.dns_entries.pop(service_id, None)
    else:
        net_state.dns_entries[service_id] = new_entries


def _dns_key(network_id: str, name: str) -> str:
    return f"{network_id}/{name}"
