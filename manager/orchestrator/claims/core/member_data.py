"""The volumes of a replication group's members, and the members that have its current data.

The members hold one set of data. Backups and restores know it by the names of slot 1's volumes,
which a service keeps when it becomes a group, and when it stops being one.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator

from msgspec import Struct

from manager.orchestrator.claims.core.consumers import (
    State,
    VolumeConsumer,
    get_service_consumer,
    list_anonymous_claims,
    list_consumer_claims,
    list_slots,
)
from manager.orchestrator.claims.core.mounts import DataKind, to_data_mount
from manager.state.objects.claim import Claim
from manager.state.objects.owners import get_owner
from manager.state.objects.service import Service
from manager.state.queries.mounts import list_mounts
from manager.state.queries.node_status import is_up
from manager.state.queries.replication import (
    GroupMember,
    find_primary,
    is_replication_group,
    list_members,
)
from manager.state.queries.scopes import find_stack_scope
from manager.state.queries.volume_ids import VolumeID, is_same_volume
from skep.api.errors import Conflict
from skep.api.labels.table.replication import REPLICATION_PRIMARY, REPLICATION_SYNCED
from skep.api.labels.volume_use import is_member_state
from skep.api.types.data.replication import MemberRole


class MemberData(Struct, frozen=True, kw_only=True):
    """The volumes of one member. It has no claims until it has a node.

    replicated:  its volumes with the group's data, by their names in slot 1.
    own:         its volumes with member state, which is valid only within the present group.
    """

    service: Service
    consumer: VolumeConsumer
    claims: list[Claim]
    replicated: dict[str, str]
    own: list[str]

    @property
    def slot(self) -> int:
        """The member's slot."""
        return self.consumer.slot

    @property
    def name(self) -> str:
        """The member's name, such as `shop_db.2`."""
        return f"{self.consumer.name}.{self.slot}"

    @property
    def node_id(self) -> str:
        """The member's home; "" if it has none."""
        return self.claims[0].node_id if self.claims else ""

    @property
    def volumes(self) -> list[str]:
        """All of the member's volumes."""
        return [*self.replicated.values(), *self.own]

    def get_backup_name(self, volume: str) -> str:
        """Return the name that one of its volumes has in backups; "" for member state."""
        return next((name for name, own in self.replicated.items() if own == volume), "")


def list_groups(state: State) -> list[Service]:
    """Return the replication groups, by name."""
    services = state.services.by(label=REPLICATION_PRIMARY.name)
    groups = (s for s in services if is_replication_group(s.spec) and not s.is_removed)
    return sorted(groups, key=lambda service: service.spec.Name)


def list_member_data(state: State, service: Service) -> list[MemberData]:
    """Return the volumes of each member, in slot order."""
    state = state.unfiltered
    consumer = get_service_consumer(state, service)
    slots = list_slots(state, consumer) if consumer else []
    return [_build_member_data(state, service, slot) for slot in slots]


def iter_all_members(state: State) -> Iterator[MemberData]:
    """Yield the members of all visible groups."""
    return (member for group in list_groups(state) for member in list_member_data(state, group))


def map_group_volumes(state: State) -> dict[VolumeID, str]:
    """Map the volumes of all members to the names in slot 1 that stand for them.

    Member state counts towards the group's first volume, and follows all volumes with data.
    """
    members = [member for member in iter_all_members(state) if member.replicated]
    data = ((m, own, name) for m in members for name, own in m.replicated.items())
    member_state = ((m, own, next(iter(m.replicated))) for m in members for own in m.own)
    return {VolumeID(own, m.consumer.stack): name for m, own, name in (*data, *member_state)}


def find_volume_member(state: State, volume: str, owner: str) -> MemberData | None:
    """Return the member that writes to a stack's volume; never that of a namesake."""
    state = state.unfiltered
    members = (
        member
        for service in list_groups(state)
        if find_stack_scope(state, get_owner(service)) is find_stack_scope(state, owner)
        for member in list_member_data(state, service)
        if volume in member.volumes and is_same_volume(state, volume, owner, get_owner(service))
    )
    return next(members, None)


def find_claim_member(state: State, claims: Iterable[Claim]) -> MemberData | None:
    """Return the member that has one of these claims."""
    ids = {claim.id for claim in claims}
    members = iter_all_members(state.unfiltered)
    return next((m for m in members if any(claim.id in ids for claim in m.claims)), None)


def find_current_member(state: State, service: Service) -> GroupMember | None:
    """Return the primary, or else a synced standby. With several primaries, none is certain."""
    members = list_members(state.unfiltered, service)
    if (primary := find_primary(members)) and primary.is_up:
        return primary
    is_split = sum(member.is_primary for member in members) > 1
    return None if is_split else next((member for member in members if member.is_synced), None)


def has_joined(service: Service, member: GroupMember) -> bool:
    """Return whether a member is the primary, or follows it as closely as its probes can show."""
    if member.role is MemberRole.STANDBY and REPLICATION_SYNCED.is_set(service.spec.Labels):
        return member.is_synced
    return member.is_up and member.role is not MemberRole.UNKNOWN


def explain_no_quorum(state: State, service: Service, slots: Collection[int]) -> str:
    """Return how few members a group has without these; "" if it has at least half of them."""
    name, members = service.spec.Name, list_member_data(state, service)
    rest = [m for m in members if m.slot not in slots and is_up(state.nodes.get(m.node_id))]
    if 2 * len(rest) < len(members):
        return f"{name} has only {len(rest)} of its {len(members)} members left"
    return ""


def explain_no_clone(state: State, service: Service, slots: Collection[int]) -> str:
    """Return why the rest of a group could not refill these members; "" if it can."""
    # A primary without a quorum keeps its role for some seconds.
    if reason := explain_no_quorum(state, service, slots):
        return reason
    primary = find_primary(list_members(state.unfiltered, service))
    if primary is None or not primary.is_up or primary.slot in slots:
        return f"no other member is known to be the one primary of {service.spec.Name}"
    return ""


def check_not_dissolving(state: State, claims: Iterable[Claim]) -> None:
    """Refuse to treat a member as a single server before its group ends. Errors: Conflict."""
    for claim in (claim for claim in claims if claim.last_role is not None):
        service = state.unfiltered.services.find(name=claim.service_name)
        if service and service.group is not None and not is_replication_group(service.spec):
            raise Conflict(
                f"{claim.name} is still a member of a replication group, whose other members may "
                f"have newer data: first deploy {claim.service_name} as a group again"
            )


def _build_member_data(state: State, service: Service, consumer: VolumeConsumer) -> MemberData:
    spec, replicated, own = consumer.spec, {}, []
    for mount in list_mounts(spec.TaskTemplate):
        data, first = to_data_mount(spec, consumer.slot, mount), to_data_mount(spec, 1, mount)
        if data and first and data.is_written and data.kind is not DataKind.BIND:
            if is_member_state(mount):
                own.append(data.source)
            else:
                replicated[first.source] = data.source
    for claim in list_anonymous_claims(state, consumer):
        if claim.source not in own:
            replicated[f"{spec.Name}.1.{claim.source.rpartition('.')[2]}"] = claim.source
    sources = {"", *replicated.values(), *own}
    return MemberData(
        service=service,
        consumer=consumer,
        claims=[c for c in list_consumer_claims(state, consumer) if c.source in sources],
        replicated=replicated,
        own=[*dict.fromkeys(own)],
    )
