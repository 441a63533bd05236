"""Choose the nodes that pass packets on for others.

A relay keeps its slot while it is a member, since traffic may depend on it. Only when all slots
are taken does one that is down give its slot up.
"""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice
from typing import Final

from manager.wireguard.core.progress import Members, iter_unreachable_pairs
from manager.wireguard.core.reports import UNREACHABLE_GRACE_S, Member, Observed
from skep.api.types.nodes import NodeRole

_SLOTS: Final = range(1, 16)
_MAX_MANAGERS: Final = 7
_MAX_PAIRS: Final = 20


def assign_relay_slots(members: Members, observed: Observed) -> dict[str, int]:
    """Return the slots that change in the next step, by node id; 0 takes a slot away."""
    relays = {m.stored.relay_slot: m for m in members.values() if m.stored.relay_slot}
    candidate = next(_iter_candidates(members, observed), None)
    if candidate is None:
        return {}
    if free := next((slot for slot in _SLOTS if slot not in relays), 0):
        return {candidate.node.id: free}
    return next(({relay.node.id: 0} for relay in relays.values() if relay.is_down), {})


def _iter_candidates(members: Members, observed: Observed) -> Iterator[Member]:
    """Yield the managers, and then the workers that would connect a pair that no relay connects."""
    up = [member for member in members.values() if not member.is_down]
    managers = [member for member in up if member.node.role is NodeRole.MANAGER]
    if sum(bool(manager.stored.relay_slot) for manager in managers) < _MAX_MANAGERS:
        yield from (manager for manager in managers if not manager.stored.relay_slot)
    pairs = iter_unreachable_pairs(members, observed, UNREACHABLE_GRACE_S)
    for pair in islice(pairs, _MAX_PAIRS):
        between = [m for m in up if all(_is_direct(m, end, observed) for end in pair)]
        if not any(member.stored.relay_slot for member in between):
            # Prefer a node that is not behind NAT, since more nodes can reach it.
            yield from sorted(between, key=lambda member: bool(member.stored.source_address))


def _is_direct(member: Member, peer: Member, observed: Observed) -> bool:
    report, peer_id = observed.get_report(member.node.id, observed.key_version), peer.node.id
    if report is None or report.Error or member is peer:
        return False
    return peer_id not in report.UnreachablePeers and peer_id not in report.RelayedPeers
