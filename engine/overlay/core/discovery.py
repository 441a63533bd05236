"""Service discovery: derive DNS entries, VXLAN peers and reachable load-balancer targets.

A member is an endpoint on the network, on any node. A target is a member that receives the
traffic of a service.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Mapping
from typing import Final, TypeAlias

from msgspec.structs import replace

from engine.networks.core.dns import TASKS_PREFIX, DnsEntry
from engine.networks.core.link_names import derive_endpoint_mac
from engine.overlay.core.overlay import OverlayPeer
from skep.api.addresses import get_ip_version
from skep.api.types.networking.overlay import Member, OverlayService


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
            if (target := _get_member_address(members.get(member_id), get_ip_version(address)))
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


def _get_member_address(member: Member | None, version: int) -> str:
    addresses = member.addresses if member is not None else ()
    return next((address for address in addresses if get_ip_version(address) == version), "")


# The same rounding tolerance and total weight limit that the managers use for canary weights.
_TOLERANCE: Final = 0.002
_MAX_TOTAL_WEIGHT: Final = 5100

_TargetGroup: TypeAlias = tuple[bool, int]  # targets with the same (is_canary, weight)


def filter_targets(
    service: OverlayService,
    members: Mapping[str, Member],
    unreachable: Collection[str],
    canaries: Collection[str] = (),
) -> OverlayService:
    """Return the service without the targets whose node address is in `unreachable`.

    All load balancing on a node uses this filter: VIPs, published ports, the HTTP gateway and DNS.
    The service is unchanged if all targets are reachable. The filter fails open if no target with
    a nonzero weight would remain, as the reachability probes may be wrong. During a rollout, the
    stable and canary groups each keep their traffic share as long as they have a reachable target.
    """
    if not unreachable:
        return service
    reachable = {
        id_: weight
        for id_, weight in service.targets.items()
        if id_ not in members or members[id_].node_address not in unreachable
    }
    if len(reachable) == len(service.targets) or not any(reachable.values()):
        return service
    if service.http is not None and service.http.split is not None:
        canaries = frozenset(service.http.split.canaries)
    groups = {id_: (id_ in canaries, weight) for id_, weight in service.targets.items() if weight}
    weights = _compute_weights(
        Counter(groups.values()),
        Counter(group for id_, group in groups.items() if id_ in reachable),
    )
    return replace(
        service, targets={id_: weights[groups[id_]] if reachable[id_] else 0 for id_ in reachable}
    )


def _compute_weights(
    before: Mapping[_TargetGroup, int], after: Mapping[_TargetGroup, int]
) -> dict[_TargetGroup, int]:
    """Return the smallest weights that preserve the traffic share of each target group.

    `before` and `after` count each group's targets before and after filtering.
    """
    totals = {group: group[1] * before[group] for group in after}
    shares = {group: total / sum(totals.values()) for group, total in totals.items()}
    smallest = min(shares[group] / count for group, count in after.items())
    best: dict[_TargetGroup, int] = {}
    for scale in range(1, _MAX_TOTAL_WEIGHT):
        weights = {group: round(scale * shares[group] / after[group] / smallest) for group in after}
        total = sum(weights[group] * count for group, count in after.items())
        if best and total > _MAX_TOTAL_WEIGHT:
            break
        best = weights
        errors = (abs(weights[group] * after[group] / total - shares[group]) for group in after)
        if max(errors) <= _TOLERANCE:
            break
    return best
