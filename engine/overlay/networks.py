"""Apply the managers' description of overlay networks: networks, members and services.

Calls for one network are made in sequence. Without a local container on the network, its state is
kept in memory only; the first container brings it into the kernel.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from msgspec.structs import replace

from api.types.overlay import Member, OverlayService, TargetsChange
from engine.core.overlay.discovery import (
    entry_of,
    peer_of,
    service_entries,
    service_owner,
    targets_by_address,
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
from engine.overlay.tunnel_guard import guard_tunnels, tunnel_ports


async def put_overlay(env: OverlayEnv, record: NetworkRecord) -> None:
    """Create or update an overlay network. Errors: Internal."""
    assert record.overlay is not None
    async with env.store.change_lock:
        if env.store.find(record.id) == record:
            return
        if record.overlay.port not in (ports := tunnel_ports(env)):
            await env.firewall.guard_tunnels(ports | {record.overlay.port})
        await env.store.put(record)
    async with env.state.lock(record.id):
        known = network_state(env, record)
        if known.is_open:
            await update_namespace(env, record, known)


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
        known = network_state(env, network)
        for service_id in list(known.services):
            _name_service(env, network_id, known, service_id, None)
        for member_id in known.members:
            env.store.dns.drop(_owner(network_id, member_id))
        await env.store.drop(network)
        if network.overlay.port not in (ports := tunnel_ports(env)):
            await env.firewall.guard_tunnels(ports)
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

    A complete change replaces all members, and compares the kernel's tables with them.
    Errors:  NoSuchNetwork, Internal.
    """
    network = env.store.get(network_id)
    async with env.state.lock(network.id):
        known = network_state(env, network)
        if is_complete:
            changes = {**dict.fromkeys(known.members), **changes}
        gone = [
            address
            for member_id, member in changes.items()
            if member is None and member_id in known.members
            for address in known.members[member_id].addresses
        ]
        for member_id, member in changes.items():
            _name_member(env, network_id, known, member_id, member)
            if member is not None:
                env.state.reuse_addresses(network_id, member.addresses)
        nodes = known.peers.nodes
        change = known.peers.change(
            {id_: peer_of(each, env.state.node_id) for id_, each in changes.items()}
        )
        if not known.is_open:
            return
        if is_complete or nodes != known.peers.nodes:
            await guard_tunnels(env, network, known.peers.nodes)
            if is_encrypted(network):
                await sync_encryption(env)
        if is_complete:
            await reconcile_tables(env, network, known)
        else:
            await env.namespaces.change(network.id, change)
        if gone:
            held = {each for member in known.members.values() for each in member.addresses}
            await delete_flows(env, network.id, [each for each in gone if each not in held])


async def set_services(
    env: OverlayEnv,
    network_id: str,
    changes: Mapping[str, OverlayService | None],
    *,
    is_complete: bool = False,
) -> None:
    """Update services of a network; None removes a service.

    Their targets must be known members. A complete change replaces all services.
    Errors:  NoSuchNetwork.
    """
    network = env.store.get(network_id)
    async with env.state.lock(network.id):
        known = network_state(env, network)
        if is_complete:
            changes = {**dict.fromkeys(known.services), **changes}
        before: dict[str, Mapping[str, int]] = {}
        after: dict[str, Mapping[str, int]] = {}
        for service_id, service in changes.items():
            if (present := known.services.get(service_id)) is not None:
                before |= targets_by_address(present, known.members)
            _name_service(env, network_id, known, service_id, service)
            if service is not None:
                after |= targets_by_address(service, known.members)
        retire_targets(env, network_id, before, after)
        known.is_synced = known.is_synced or is_complete
        sandboxes = env.store.sandboxes_on(network_id)
        await change_services(env, sandboxes, after, before.keys() - after.keys())


async def set_targets(env: OverlayEnv, network_id: str, changes: Iterable[TargetsChange]) -> None:
    """Add and remove targets of known services.

    The cost depends on the change, not on the services' size. Added targets must be known members;
    removed ones usually still are.
    Errors:  NoSuchNetwork.
    """
    network = env.store.get(network_id)
    async with env.state.lock(network.id):
        known = network_state(env, network)
        gone: dict[str, Mapping[str, int]] = {}
        fresh: dict[str, Mapping[str, int]] = {}
        # If a removed target is no longer a member, its slots are unknown: set all targets of the
        # service.
        whole: dict[str, Mapping[str, int]] = {}
        for change in changes:
            service = known.services.get(change.service_id)
            if service is None:
                continue
            removed = replace(service, targets=dict.fromkeys(change.removed, 0))
            gone |= targets_by_address(removed, known.members)
            added = replace(service, targets=change.targets)
            fresh |= targets_by_address(added, known.members)
            after = replace(service, targets=change.applied(service.targets))
            if not known.members.keys() >= set(change.removed):
                whole |= targets_by_address(after, known.members)
            known.services[change.service_id] = after
            _name_targets(env, network_id, known, change)
        retire_targets(env, network_id, gone, fresh)
        weights = {each: {**gone.get(each, {}), **fresh.get(each, {})} for each in gone | fresh}
        await change_services(env, env.store.sandboxes_on(network_id), whole, weights=weights)


def _name_targets(
    env: OverlayEnv, network_id: str, known: NetworkState, change: TargetsChange
) -> None:
    """Update the DNS entries of a service's changed targets."""
    service_id = change.service_id
    named = known.named.setdefault(service_id, {})
    for member_id in change.removed:
        owner = service_owner(service_id, member_id)
        if named.pop(owner, None) is not None:
            env.store.dns.drop(_owner(network_id, owner))
    touched = replace(known.services[service_id], targets=change.targets)
    for owner, entry in service_entries(service_id, touched, known.members).items():
        if named.get(owner) != entry:
            named[owner] = entry
            env.store.dns.put(_owner(network_id, owner), {network_id: entry})


def _name_member(
    env: OverlayEnv, network_id: str, known: NetworkState, member_id: str, member: Member | None
) -> None:
    owner = _owner(network_id, member_id)
    if member is None:
        known.members.pop(member_id, None)
        env.store.dns.drop(owner)
        return
    known.members[member_id] = member
    if member.names:
        env.store.dns.put(owner, {network_id: entry_of(member.names, member.addresses)})


def _name_service(
    env: OverlayEnv,
    network_id: str,
    known: NetworkState,
    service_id: str,
    service: OverlayService | None,
) -> None:
    """Replace the DNS entries of a service."""
    prefix = _owner(network_id, "")
    had = known.named.get(service_id, {})
    has = service_entries(service_id, service, known.members)
    for owner in had.keys() - has.keys():
        env.store.dns.drop(prefix + owner)
    for owner, entry in has.items():
        if had.get(owner) != entry:
            env.store.dns.put(prefix + owner, {network_id: entry})
    if service is None:
        known.named.pop(service_id, None)
        known.services.pop(service_id, None)
    else:
        known.named[service_id] = has
        known.services[service_id] = service


def _owner(network_id: str, name: str) -> str:
    return f"{network_id}/{name}"
