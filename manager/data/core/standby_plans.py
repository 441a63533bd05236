"""Derive from the labels which volumes get a standby copy together, and how often."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from msgspec import Struct

from manager.data.core.groups import DataGroup, add_member_data, find_group, index_slots
from manager.data.core.locations import DataLocation
from manager.orchestrator.claims.core.consumers import (
    State,
    VolumeConsumer,
    get_service_consumer,
    list_consumer_claims,
    list_slots,
)
from manager.services.core.standby_admission import (
    explain_no_copy,
    explain_no_takeover,
    iter_standby_labels,
    needs_one_moment,
)
from manager.state.objects.standby_copy import CopiedVolume, StandbyCopy
from manager.state.queries.scopes import find_stack_scope
from manager.state.queries.volume_ids import find_volume_owner
from skep.api.anonymous_volumes import is_any_anonymous_volume_name
from skep.api.labels.table.services import VOLUME_USE
from skep.api.labels.table.standby_copies import STANDBY_INTERVAL, STANDBY_TAKEOVER
from skep.process.times import MINUTE_NS

STORE_INTERVAL_NS: Final = MINUTE_NS
"""The time of a copy is a sample, so the leader stores it no more often than this."""
_MIN_DUMP_INTERVAL_NS: Final = MINUTE_NS


class StandbyPlan(Struct, frozen=True, kw_only=True):
    """The standby copy that the labels of a group of volumes ask for.

    refusals:          the labelled volumes that cannot be copied, each with the reason.
    takeover_refusal:  why the takeover that a label asks for is not possible.
    """

    group: DataGroup
    owner: str
    volumes: list[CopiedVolume]
    interval_ns: int
    refusals: dict[str, str]
    wants_takeover: bool
    takeover_refusal: str

    @property
    def names(self) -> list[str]:
        """The names of the copied volumes."""
        return [volume.name for volume in self.volumes]

    @property
    def dump_node_id(self) -> str:
        """The node that stages the dumps; "" if there are none."""
        return self.group.node_id if any(volume.is_dump for volume in self.volumes) else ""

    @property
    def late_after_ns(self) -> int:
        """The age, by its stored time, at which a copy is late."""
        return 2 * (self.interval_ns + STORE_INTERVAL_NS)

    def matches(self, copy: StandbyCopy) -> bool:
        """Return whether passes of this plan can update a copy."""
        is_same = (copy.volumes, copy.dump_node_id) == (self.volumes, self.dump_node_id)
        return is_same and copy.node_id != self.group.node_id


def iter_labelled_slots(state: State) -> Iterator[VolumeConsumer]:
    """Yield the slots of the visible services that mount a volume with standby labels."""
    for service in sorted(state.services.by(standby="labelled"), key=lambda s: s.spec.Name):
        consumer = get_service_consumer(state.unfiltered, service)
        yield from list_slots(state.unfiltered, consumer) if consumer else ()


def list_standby_plans(state: State) -> list[StandbyPlan]:
    """Return a plan for each group of volumes that has a home, and a label in a visible service."""
    slots, state = [*iter_labelled_slots(state)], state.unfiltered
    index, plans, seen_ids = index_slots(state) if slots else {}, [], set[str]()
    for slot in slots:
        for claim in list_consumer_claims(state, slot):
            if claim.node_id and claim.volumes and claim.id not in seen_ids:
                location = DataLocation(
                    name=claim.volumes[0], owner=claim.owner, node_id=claim.node_id, claims=[claim]
                )
                group = add_member_data(state, find_group(state, location, index), index)
                seen_ids.update(other.id for other in group.claims)
                plans.append(_build_plan(state, group, slot.stack))
    return [plan for plan in plans if plan.volumes or plan.refusals]


def _build_plan(state: State, group: DataGroup, stack: str) -> StandbyPlan:
    owners = {
        name: find_volume_owner(state, name, claim.owner) or ""
        for claim in group.claims
        for name in claim.volumes
        if claim.node_id == group.node_id
    }
    # Another scope may be allowed to mount a volume, but not to copy it or to give up its writes.
    labelled = [
        (name, labels)
        for slot in group.slots
        for name, labels in iter_standby_labels(slot)
        if name in owners
        and find_stack_scope(state, slot.stack) is find_stack_scope(state, owners[name])
    ]
    volumes, refusals = list[CopiedVolume](), {}
    for name in sorted({name for name, _ in labelled}):
        if reason := explain_no_copy(state, group.slots, name, owners[name]):
            refusals[name] = reason
        else:
            is_dump = needs_one_moment(state, group.slots, name, owners[name])
            volumes.append(CopiedVolume(name=name, owner=owners[name], is_dump=is_dump))
    interval_ns = min((STANDBY_INTERVAL.read(labels) for _, labels in labelled), default=0)
    has_dump = any(volume.is_dump for volume in volumes)
    opted = {name for name, labels in labelled if STANDBY_TAKEOVER.read(labels)}
    return StandbyPlan(
        group=group,
        owner=volumes[0].owner if volumes else stack,
        volumes=volumes,
        interval_ns=max(interval_ns, _MIN_DUMP_INTERVAL_NS if has_dump else 0),
        refusals=refusals,
        wants_takeover=bool(opted),
        takeover_refusal=_explain_no_takeover(state, group, opted) if opted else "",
    )


def _explain_no_takeover(state: State, group: DataGroup, opted: set[str]) -> str:
    """Add to the check of the specs the data that only the cluster knows."""
    if reason := explain_no_takeover(state, group.slots):
        return reason
    mounted = {mount.source for slot in group.slots for mount in slot.mounts}
    bound = {name for claim in group.claims for name in claim.volumes}
    for name in sorted({*bound, *group.unclaimed} - opted):
        if name in mounted or is_any_anonymous_volume_name(name):
            return (
                f"its services also need {name}: mount a volume with a home and the same labels "
                f"at that path, or one with {VOLUME_USE}=cache"
            )
    return ""
