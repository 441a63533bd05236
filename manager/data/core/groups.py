"""Find the data and the services that must stay on one node with a volume."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import TypeAlias

from msgspec import Struct

from manager.data.core.locations import DataLocation
from manager.inventory.core.locations import has_volume
from manager.orchestrator.claims.core.binding import build_claim, store_claim
from manager.orchestrator.claims.core.consumers import (
    State,
    VolumeConsumer,
    dedupe_claims,
    find_mount_claims,
    get_service_consumer,
    is_on_shared_storage,
    list_consumer_claims,
    list_slots,
)
from manager.orchestrator.claims.core.mounts import DataKind
from manager.orchestrator.claims.core.same_node import is_member, list_member_claims, list_members
from manager.state.core.transaction import Transaction
from manager.state.objects.claim import Claim
from manager.state.queries.scopes import may_use_volume
from skep.api.anonymous_volumes import is_anonymous_volume_name
from skep.api.types.services import ServiceSpec


class DataGroup(Struct, frozen=True, kw_only=True):
    """Volumes and folders on one node, and the slots that tie them together.

    unclaimed:  the sources that have no claim yet, each with a slot that mounts it.
    """

    node_id: str
    sources: list[str]
    slots: list[VolumeConsumer]
    claims: list[Claim]
    unclaimed: dict[str, VolumeConsumer]


SlotIndex: TypeAlias = Mapping[str, Sequence[tuple[VolumeConsumer, list[str]]]]
"""Maps the name of a volume or folder to its slots, each with the names of all its data."""


def index_slots(state: State) -> SlotIndex:
    """Read all services once, for several calls of `find_group`."""
    index = defaultdict(list)
    for slot, sources in _iter_slots(state.unfiltered):
        for source in dict.fromkeys(sources):
            index[source].append((slot, sources))
    return index


def find_group(state: State, location: DataLocation, index: SlotIndex | None = None) -> DataGroup:
    """Return a volume with all data that its services also mount, directly or through others."""
    state = state.unfiltered
    index = index_slots(state) if index is None else index
    sources, claims = [location.name], [*location.claims]
    slots: list[VolumeConsumer] = []
    mounted_by: dict[str, VolumeConsumer] = {}
    for source in sources:
        for slot, slot_sources in index.get(source, ()):
            shares_claim = any(claim in claims for claim in list_consumer_claims(state, slot))
            is_user = shares_claim or may_use_volume(state, slot.stack, source, location.owner)
            if is_user and slot not in slots:
                slots.append(slot)
                claims = dedupe_claims([*claims, *list_consumer_claims(state, slot)])
                mounted_by = dict.fromkeys(slot_sources, slot) | mounted_by
        related = [*mounted_by, *(name for claim in claims for name in claim.sources)]
        sources += [name for name in dict.fromkeys(related) if name not in sources]
    claimed = {name for claim in claims for name in claim.sources}
    nobody = VolumeConsumer(
        spec=ServiceSpec(), stack=location.owner, has_auto_claims=False, slot=0, mounts=[]
    )
    unclaimed = {name: mounted_by.get(name, nobody) for name in sources if name not in claimed}
    return DataGroup(
        node_id=location.node_id, sources=sources, slots=slots, claims=claims, unclaimed=unclaimed
    )


def add_member_data(state: State, group: DataGroup, index: SlotIndex | None = None) -> DataGroup:
    """Return a group with the other data on its node that `skep.same-node` ties to it."""
    for claim in list_member_claims(state, list_tied_members(state, group.slots)):
        if claim.node_id != group.node_id or claim in group.claims or not claim.sources:
            continue
        location = DataLocation(
            name=claim.sources[0], owner=claim.owner, node_id=claim.node_id, claims=[claim]
        )
        other = find_group(state, location, index)
        group = DataGroup(
            node_id=group.node_id,
            sources=[*dict.fromkeys([*group.sources, *other.sources])],
            slots=[*group.slots, *(slot for slot in other.slots if slot not in group.slots)],
            claims=dedupe_claims([*group.claims, *other.claims]),
            unclaimed=other.unclaimed | group.unclaimed,
        )
    return group


def list_tied_members(state: State, slots: Sequence[VolumeConsumer]) -> list[VolumeConsumer]:
    """Return the services that `skep.same-node` keeps on one node with any of these slots."""
    stacks = sorted({slot.stack for slot in slots if is_member(slot.spec)})
    return [member for stack in stacks for member in list_members(state.unfiltered, stack)]


def list_written_together(state: State, group: DataGroup, volume: str) -> list[str]:
    """Return a volume and the group's volumes that share a writer with it, also through others.

    Their data may depend on each other. A service that only reads two volumes does not tie them.
    """
    written = [_list_written_volumes(state.unfiltered, slot) for slot in group.slots]
    names = [volume]
    for name in names:
        names += sorted({n for volumes in written if name in volumes for n in volumes} - {*names})
    return [name for name in names if name in group.sources]


def claim_group(tx: Transaction, group: DataGroup) -> list[str]:
    """Give the group's unclaimed volumes a home on its node; return the ids of all its claims."""
    new = [
        store_claim(tx, build_claim(tx, slot, source, group.node_id, is_bound=True))
        for source, slot in group.unclaimed.items()
        if has_volume(tx, group.node_id, source) is not False
    ]
    return [claim.id for claim in (*group.claims, *new)]


def is_slot_mounting(state: State, claim: Claim) -> bool:
    """Return whether a claim is a slot's, and the slot's service exists and still uses it."""
    service = state.services.find(name=claim.service_name) if claim.slot else None
    consumer = service and not service.is_removed and get_service_consumer(state, service)
    return bool(consumer and claim in list_consumer_claims(state, consumer.in_slot(claim.slot)))


def _list_written_volumes(state: State, slot: VolumeConsumer) -> list[str]:
    """Return the volumes that a slot writes to, with those that its image declares."""
    claimed = (name for claim in list_consumer_claims(state, slot) for name in claim.volumes)
    return [
        *(m.source for m in slot.mounts if m.is_written and m.kind is not DataKind.BIND),
        *(name for name in claimed if is_anonymous_volume_name(slot.name, slot.slot, name)),
    ]


def _iter_slots(state: State) -> Iterator[tuple[VolumeConsumer, list[str]]]:
    """Yield each slot that keeps data on its node, with the names of that data."""
    for service in state.services.scan():
        consumer = None if service.is_removed else get_service_consumer(state, service)
        for slot in list_slots(state, consumer) if consumer else ():
            sources = [
                mount.source
                for mount in slot.mounts
                if find_mount_claims(state, slot, mount)
                or (mount.kind is DataKind.BIND and mount.is_written)
                or (
                    mount.kind is DataKind.VOLUME
                    and not is_on_shared_storage(state, mount.source, slot.stack)
                )
            ]
            sources += [name for c in list_consumer_claims(state, slot) for name in c.sources]
            if sources:
                yield slot, sources
