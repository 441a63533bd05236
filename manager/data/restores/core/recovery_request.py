"""The request to recover one group of a lost node's volumes."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence

from msgspec import Struct, field

from manager.data.core.groups import DataGroup
from manager.data.restores.core.snapshots import StoredSnapshot
from manager.data.restores.core.standby import (
    StandbyOffer,
)
from manager.orchestrator.claims.core.consumers import VolumeConsumer
from manager.state.objects.node import Node
from manager.state.objects.restore import RestorePoint


class GroupRequest(Struct, frozen=True, kw_only=True):
    """The recovery of one group.

    snapshots:   the snapshots of each volume, or the reason why they could not be listed.
    use_copies:  as `RecoveryRequest.UseCopies`.
    arrivals:    the replicas that earlier groups bring, by the node's id.
    is_takeover:  no user can choose, so only the standby copies count.
    """

    operation_id: str
    node_name: str
    group: DataGroup
    owner: str
    snapshots: Mapping[str, Sequence[StoredSnapshot] | str]
    target: Node | None
    without: Collection[str]
    use_copies: bool | None
    is_forced: bool
    arrivals: Mapping[str, Sequence[VolumeConsumer]]
    standby_offers: Mapping[str, StandbyOffer] = field(default_factory=dict)
    is_takeover: bool = False


def list_wanted_volumes(group: DataGroup, without: Collection[str]) -> list[str]:
    """Return the group's volumes that have had data, and are not given up."""
    return [
        source
        for source in list_data(group)
        if not source.startswith("/") and source not in without
    ]


def list_data(group: DataGroup) -> list[str]:
    """Return the group's sources, except those that no container has mounted yet."""
    bound = {source for claim in group.claims for source in claim.volumes}
    slot_names = {claim.name for claim in group.claims if not claim.source}
    return [
        s for s in group.sources if s in bound or (s in group.unclaimed and s not in slot_names)
    ]


def is_needed(group: DataGroup, source: str) -> bool:
    """Return whether a source has services, and is more than an earlier volume of their slot."""
    return bool(group.slots) and (
        any(claim.source == source for claim in group.claims)
        or any(mount.source == source for slot in group.slots for mount in slot.mounts)
    )


def get_restore_point(group: DataGroup, volume: str) -> RestorePoint:
    """Return the record of a volume's last restore; it is empty if there was none."""
    return next((c.restores[volume] for c in group.claims if volume in c.restores), RestorePoint())
