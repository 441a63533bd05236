"""Choose the *probe partners* of each node: the nodes that it probes even without tasks.

A tunnel carries frames only between members that both nodes know. So partners get each other's
addresses on the ingress network, and a closed port shows right after a join. Nodes form a ring in
the order of their ids, which makes the relation mutual, and limits a change to a few nodes.
"""

from __future__ import annotations

from bisect import bisect_left
from typing import Final

from msgspec.structs import replace

from skep.api.types.overlay import Member, probe_partner_id

_PARTNERS_PER_SIDE: Final = 2


class PartnerRing:
    """The nodes that are up, each with its member on the ingress network."""

    def __init__(self) -> None:
        self._node_ids: list[str] = []
        self._members: dict[str, Member] = {}

    def list_partners(self, node_id: str) -> tuple[Member, ...]:
        """Return the members to send to a node, under ids that mark them as partners."""
        return tuple(self._members[id_] for id_ in self._list_neighbours(node_id))

    def put(self, node_id: str, member: Member | None) -> set[str]:
        """Add, change or remove a node; return the nodes whose partners may have changed."""
        partner = member and replace(member, id=probe_partner_id(node_id))
        if partner == self._members.get(node_id):
            return set()
        affected = {node_id, *self._list_neighbours(node_id)}
        position = bisect_left(self._node_ids, node_id)
        if self._members.pop(node_id, None) is not None:
            del self._node_ids[position]
        if partner is not None:
            self._members[node_id] = partner
            self._node_ids.insert(position, node_id)
        return affected.union(self._list_neighbours(node_id))

    def _list_neighbours(self, node_id: str) -> list[str]:
        if node_id not in self._members:
            return []
        ids = self._node_ids
        position = bisect_left(ids, node_id)
        offsets = range(-_PARTNERS_PER_SIDE, _PARTNERS_PER_SIDE + 1)
        return sorted({ids[(position + offset) % len(ids)] for offset in offsets} - {node_id})
