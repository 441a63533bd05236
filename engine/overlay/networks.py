"""Apply the managers' description of overlay networks: networks, members and services.

A member is an endpoint on the network, on any node; a target is a member that receives a service's
traffic. Calls for one network are serialized. A network's state is only kept in memory until the
first local container joins, and is then programmed into the kernel.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from msgspec.structs import replace

from api.types.overlay import Member, OverlayService, TargetsChange
from engine.core.overlay.discovery import (
    build_dns_entry,
    build_service_entries,
    service_dns_key,
    targets_by_address,
    to_peer,
)
from engine.networks.record import NetworkRecord
from engine.networks.sandbox import GATEWAY_SANDBOX
from engine.overlay.balance import change_services
from engine.overlay.encryption import is_encrypted, sync_encryption
from engine.overlay.env import OverlayEnv
from engine.overlay.flows import delete_flows, retire_targets
from engine.overlay.namespace import (
    close_unused_namespace,
    network_state,
    reconcile_tables,
    update_namespace,
)
from engine.overlay.state import NetworkState
from engine.overlay.tunnel_filter import set_tunnel_senders, tunnel_ports


async def put_overlay(env: OverlayEnv, record: NetworkRecord) -> None:
    """Create or update an overlay network. Errors: Internal."""
    assert record.overlay is not None
    async with env.store.change_lock:
        if env.store.find(record.id) == record:
            return
        if record.overlay.port not in (ports := tunnel_ports(env)):
            await env.firewall.block_tunnel_ports(ports | {record.overlay.port})
        await env.store.put(record)
    async with env.state.lock(record.id):
        net_state = network_state(env, record)
        if net_state.is_open:
            await update_namespace(env, record, net_state)


async def drop_overlay(env: OverlayEnv, network_id: str) -> bool:
    """Remove a network; return False while containers of this node are on it. Errors: Internal."""
    async with env.store.change_lock:
        network = env.store.find(network_id)
        if network is None or network.overlay is None:
            await close_unused_namespace(env, network_id)
            return True
        if env.store.sandboxes_on(network_id):
            return False
        if env.store.lock(GATEWAY_SANDBOX).locked():
            return False  # the gateway may still be leaving it
        net_state = network_state(env, network)
        for service_id in list(net_state.services):
            _store_service(env, network_id, net_state, service_id, None)
        for member_id in net_state.members:
            env.store.dns.drop(_dns_key(network_id, member_id))
        await env.store.drop(network)
        if network.overlay.port not in (ports := tunnel_ports(env)):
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
    is_complete: bool = False,
) -> None:
    """Update members of a network; None removes a member.

    With `is_complete`, `changes` replaces all members and the kernel's tables are reconciled.
    Errors:  NoSuchNetwork, Internal.
    """
    network = env.store.get(network_id)
    async with env.state.lock(network.id):
        net_state = network_state(env, network)
        if is_complete:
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
                env.state.reuse_addresses(network_id, member.addresses)
        nodes = net_state.peers.nodes
        change = net_state.peers.change(
            {id_: to_peer(member, env.state.node_id) for id_, member in changes.items()}
        )
        if not net_state.is_open:
            return
        if is_complete or nodes != net_state.peers.nodes:
            await set_tunnel_senders(env, network, net_state.peers.nodes)
            if is_encrypted(network):
                await sync_encryption(env)
        if is_complete:
            await reconcile_tables(env, network, net_state)
        else:
            await env.namespaces.change(network.id, change)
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
    is_complete: bool = False,
) -> None:
    """Update services of a network; None removes a service.

    The services' targets must be known members. With `is_complete`, `changes` replaces all
    services.
    Errors:  NoSuchNetwork.
    """
    network = env.store.get(network_id)
    async with env.state.lock(network.id):
        net_state = network_state(env, network)
        if is_complete:
            changes = {**dict.fromkeys(net_state.services), **changes}
        before: dict[str, Mapping[str, int]] = {}
        after: dict[str, Mapping[str, int]] = {}
        for service_id, service in changes.items():
            if (present := net_state.services.get(service_id)) is not None:
                before |= targets_by_address(present, net_state.members)
            _store_service(env, network_id, net_state, service_id, service)
            if service is not None:
                after |= targets_by_address(service, net_state.members)
        retire_targets(env, network_id, before, after)
        net_state.is_synced = net_state.is_synced or is_complete
        sandboxes = env.store.sandboxes_on(network_id)
        await change_services(env, sandboxes, after, before.keys() - after.keys())


async def set_targets(env: OverlayEnv, network_id: str, changes: Iterable[TargetsChange]) -> None:
    """Add and remove targets of known services.

    The cost depends on the change, not on the services' size. Added targets must be known members.
    Removed targets need not be members any more.
    Errors:  NoSuchNetwork.
    """
    network = env.store.get(network_id)
    async with env.state.lock(network.id):
        net_state = network_state(env, network)
        removed_targets: dict[str, Mapping[str, int]] = {}
        new_targets: dict[str, Mapping[str, int]] = {}
        # If a removed target is no longer a member, its address is unknown, so all targets of the
        # service are replaced.
        full_targets: dict[str, Mapping[str, int]] = {}
        for change in changes:
            service = net_state.services.get(change.service_id)
            if service is None:
                continue
            removed = replace(service, targets=dict.fromkeys(change.removed, 0))
            removed_targets |= targets_by_address(removed, net_state.members)
            added = replace(service, targets=change.targets)
            new_targets |= targets_by_address(added, net_state.members)
            after = replace(service, targets=change.applied(service.targets))
            if not net_state.members.keys() >= set(change.removed):
                full_targets |= targets_by_address(after, net_state.members)
            net_state.services[change.service_id] = after
            _update_target_entries(env, network_id, net_state, change)
        retire_targets(env, network_id, removed_targets, new_targets)
        weights = {
            vip: {**removed_targets.get(vip, {}), **new_targets.get(vip, {})}
            for vip in removed_targets | new_targets
        }
        await change_services(
            env, env.store.sandboxes_on(network_id), full_targets, weights=weights
        )


def _update_target_entries(
    env: OverlayEnv, network_id: str, net_state: NetworkState, change: TargetsChange
) -> None:
    """Update the DNS entries of a service's changed targets."""
    service_id = change.service_id
    dns_entries = net_state.dns_entries.setdefault(service_id, {})
    for member_id in change.removed:
        owner = service_dns_key(service_id, member_id)
        if dns_entries.pop(owner, None) is not None:
            env.store.dns.drop(_dns_key(network_id, owner))
    changed = replace(net_state.services[service_id], targets=change.targets)
    for owner, entry in build_service_entries(service_id, changed, net_state.members).items():
        if dns_entries.get(owner) != entry:
            dns_entries[owner] = entry
            env.store.dns.put(_dns_key(network_id, owner), {network_id: entry})


def _store_member(
    env: OverlayEnv, network_id: str, net_state: NetworkState, member_id: str, member: Member | None
) -> None:
    owner = _dns_key(network_id, member_id)
    if member is None:
        net_state.members.pop(member_id, None)
        env.store.dns.drop(owner)
        return
    net_state.members[member_id] = member
    if member.names:
        env.store.dns.put(owner, {network_id: build_dns_entry(member.names, member.addresses)})


def _store_service(
    env: OverlayEnv,
    network_id: str,
    net_state: NetworkState,
    service_id: str,
    service: OverlayService | None,
) -> None:
    """Set or remove a service, and replace its DNS entries."""
    prefix = _dns_key(network_id, "")
    old_entries = net_state.dns_entries.get(service_id, {})
    new_entries = build_service_entries(service_id, service, net_state.members)
    for owner in old_entries.keys() - new_entries.keys():
        env.store.dns.drop(prefix + owner)
    for owner, entry in new_entries.items():
        if old_entries.get(owner) != entry:
            env.store.dns.put(prefix + owner, {network_id: entry})
    if service is None:
        net_state.dns_entries.pop(service_id, None)
        net_state.services.pop(service_id, None)
    else:
        net_state.dns_entries[service_id] = new_entries
        net_state.services[service_id] = service


def _dns_key(network_id: str, name: str) -> str:
    return f"{network_id}/{name}"
