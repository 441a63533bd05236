"""Find the set of volumes that one backup takes together."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from msgspec import Struct
from msgspec.structs import replace

from manager.data.core.groups import SlotIndex, find_group, list_written_together
from manager.data.core.locations import DataLocation
from manager.inventory.core.locations import has_volume
from manager.orchestrator.claims.core.consumers import State
from manager.orchestrator.claims.core.member_data import find_volume_member
from manager.services.core.backup_settings import BackupSettings, select_settings
from manager.state.core.additions import FIELDS
from manager.state.objects.node import node_volume_id
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.compatibility import is_change_disabled
from manager.state.queries.volume_ids import VolumeID
from skep.api.behavior_changes.v0_5_data import VOLUME_SETS
from skep.api.types.data.node_volumes import VolumeStorage


class SetMember(Struct, frozen=True):
    """A volume of a backup."""

    settings: BackupSettings
    location: DataLocation


def find_backup_set(
    state: State,
    first: SetMember,
    labelled: Mapping[VolumeID, BackupSettings],
    index: SlotIndex | None = None,
    named: Collection[str] | None = None,
) -> list[SetMember]:
    """Return a volume, and after it the other volumes of its set.

    labelled:  the result of `list_backup_settings`.
    named:     the volumes that a user has asked for. Below the level of sets, no other one joins.
    """
    state, members, home = state.unfiltered, [first], first.location
    if replica := find_volume_member(state, home.name, home.owner):
        others = (select_settings(state, labelled, n, home.owner) for n in replica.replicated)
        return members + [
            SetMember(settings, replace(home, name=settings.volume))
            for settings in others
            if settings.volume != home.name and settings.is_backed_up_with(first.settings)
        ]
    if state.schema < FIELDS[VolumeOperation]["other_backups"] or not _may_join(state, first):
        return members
    group = find_group(state, home, index)
    for name in list_written_together(state, group, home.name)[1:]:
        if named is not None and name not in named and is_change_disabled(state, VOLUME_SETS):
            continue
        settings = select_settings(state, labelled, name, first.settings.owner)
        claims = [claim for claim in group.claims if name in claim.sources]
        location = DataLocation(name=name, owner=home.owner, node_id=home.node_id, claims=claims)
        member = SetMember(settings, location)
        if settings.is_backed_up_with(first.settings) and _may_join(state, member):
            members.append(member)
    return members


def _may_join(state: State, member: SetMember) -> bool:
    """Return whether a volume can be in a set. One that no backup can read would fail the rest."""
    if is_change_disabled(state, VOLUME_SETS) and not member.settings.stops:
        return False
    name, node_id, claims = member.location.name, member.location.node_id, member.location.claims
    copy = state.node_volumes.get(node_volume_id(node_id, name))
    if copy is not None and copy.storage != VolumeStorage.LOCAL:
        return False
    if any(claim.node_id != node_id for claim in claims):
        return False
    return any(name in claim.volumes for claim in claims) or bool(has_volume(state, node_id, name))
