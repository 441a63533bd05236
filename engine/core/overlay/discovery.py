"""Derive DNS entries, peers and balanced targets from an overlay network's members and services."""

from __future__ import annotations

from collections.abc import Mapping

from api.addresses import version_of
from api.types.overlay import Member, OverlayService
from engine.core.networks.dns import DnsEntry
from engine.core.networks.link_names import mac_of_endpoint
from engine.core.overlay.overlay import OverlayPeer

TASKS_PREFIX = "tasks."


def peer_of(member: Member | None, node_id: str) -> OverlayPeer | None:
    """Return the member as a peer of this node's tunnels; None for a member on this node itself."""
    if member is None or member.node_id == node_id or not member.node_address:
        return None
    return OverlayPeer(member.addresses, mac_of_endpoint(member.addresses), member.node_address)


def service_owner(service_id: str, member_id: str = "") -> str:
    """Return the directory key for a service's names, or for one target's share of them."""
    return f"service/{service_id}/{member_id}" if member_id else f"service/{service_id}"


def service_entries(
    service_id: str, service: OverlayService | None, members: Mapping[str, Member]
) -> dict[str, DnsEntry]:
    """Return the DNS entries of a service and its targets, by directory key."""
    if service is None:
        return {}
    owner = service_owner(service_id)
    entries = {}
    if service.addresses:
        entries[owner] = entry_of(service.names, service.addresses)
    tasks_names = tuple(f"{TASKS_PREFIX}{name}" for name in service.names)
    names = tasks_names if service.addresses else (*tasks_names, *service.names)
    for member_id, weight in service.targets.items():
        member = members.get(member_id)
        if member is not None and weight > 0:
            entries[service_owner(service_id, member_id)] = entry_of(
                names, member.addresses, is_main=False
            )
    return entries


def targets_by_address(
    service: OverlayService, members: Mapping[str, Member]
) -> dict[str, dict[str, int]]:
    """Return the targets' addresses and weights for each virtual address, in its own IP family."""
    return {
        address: {
            target: weight
            for member_id, weight in service.targets.items()
            if (target := _address_of_family(members.get(member_id), version_of(address)))
        }
        for address in service.addresses
    }


def entry_of(
    names: tuple[str, ...], addresses: tuple[str, ...], *, is_main: bool = True
) -> DnsEntry:
    """Return a DNS entry with these names and the first address of each family."""
    by_family = {version_of(address): address for address in reversed(addresses)}
    return DnsEntry(names, by_family.get(4, ""), by_family.get(6, ""), is_main=is_main)


def _address_of_family(member: Member | None, version: int) -> str:
    addresses = member.addresses if member is not None else ()
    return next((address for address in addresses if version_of(address) == version), "")
