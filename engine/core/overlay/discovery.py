"""Service discovery: derive DNS entries, VXLAN peers and load-balancer targets on an overlay.

A member is an endpoint on the network, on any node. A target is a member that receives the
traffic of a service.
"""

from __future__ import annotations

from collections.abc import Mapping

from engine.core.networks.dns import DnsEntry
from engine.core.networks.link_names import derive_endpoint_mac
from engine.core.overlay.overlay import OverlayPeer
from skep.api.addresses import get_ip_version
from skep.api.types.overlay import Member, OverlayService

TASKS_PREFIX = "tasks."


def to_peer(member: Member | None, node_id: str) -> OverlayPeer | None:
    """Convert a member to a VXLAN peer; return None if the member is on this node."""
    if member is None or member.node_id == node_id or not member.node_address:
        return None
    return OverlayPeer(member.addresses, derive_endpoint_mac(member.addresses), member.node_address)


def service_dns_key(service_id: str, member_id: str = "") -> str:
    """Return the `DnsDirectory` key for a service or, with `member_id`, for one of its targets."""
    return f"service/{service_id}/{member_id}" if member_id else f"service/{service_id}"


def build_service_entries(
    service_id: str, service: OverlayService | None, members: Mapping[str, Member]
) -> dict[str, DnsEntry]:
    """Return the DNS entries of a service and its targets, by directory key."""
    if service is None:
        return {}
    key = service_dns_key(service_id)
    entries = {}
    if service.addresses:
        entries[key] = build_dns_entry(service.names, service.addresses)
    task_dns_names = tuple(f"{TASKS_PREFIX}{name}" for name in service.names)
    names = task_dns_names if service.addresses else (*task_dns_names, *service.names)
    for member_id, weight in service.targets.items():
        member = members.get(member_id)
        if member is not None and weight > 0:
            entries[service_dns_key(service_id, member_id)] = build_dns_entry(
                names, member.addresses, has_ptr_record=False
            )
    return entries


def targets_by_address(
    service: OverlayService, members: Mapping[str, Member]
) -> dict[str, dict[str, int]]:
    """Map each VIP of a service to its targets' addresses in that IP family, with weights."""
    return {
        address: {
            target: weight
            for member_id, weight in service.targets.items()
            if (target := _address_of_family(members.get(member_id), get_ip_version(address)))
        }
        for address in service.addresses
    }


def build_dns_entry(
    names: tuple[str, ...], addresses: tuple[str, ...], *, has_ptr_record: bool = True
) -> DnsEntry:
    """Return a DNS entry with these names and the first address of each family."""
    by_family = {get_ip_version(address): address for address in reversed(addresses)}
    return DnsEntry(
        names, by_family.get(4, ""), by_family.get(6, ""), has_ptr_record=has_ptr_record
    )


def _address_of_family(member: Member | None, version: int) -> str:
    addresses = member.addresses if member is not None else ()
    return next((address for address in addresses if get_ip_version(address) == version), "")
