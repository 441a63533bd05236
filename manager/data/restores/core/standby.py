"""Restore volumes from their standby copy."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec import Struct
from msgspec.structs import replace

from manager.data.core.groups import DataGroup
from manager.data.restores.core.progress import get_restore, update_volume
from manager.data.restores.core.volumes import define_volume, find_own_load
from manager.orchestrator.claims.core.consumers import State
from manager.services.core.standby_admission import needs_one_moment
from manager.state.core.transaction import Transaction
from manager.state.objects.restore import RestoredVolume, StandbySource
from manager.state.objects.standby_copy import StandbyCopy
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.standby_copies import list_standby_copies, outdate_standby_copies
from manager.state.queries.volume_ids import find_backup_record, find_valid_backup
from manager.state.queries.volume_operations import are_backups_paused
from skep.api.errors import Conflict
from skep.api.labels.table.backups import BACKUP_LOAD
from skep.api.types.data.volume_steps import StandbyPass, build_standby_name
from skep.process.times import format_whole_seconds, from_api_time


class StandbyOffer(Struct, frozen=True, kw_only=True):
    """A volume's newest standby copy. Unless `is_available`, its node does not answer."""

    source: StandbySource
    node_id: str
    is_dump: bool
    is_available: bool


def get_volume_owner(group: DataGroup, name: str, default: str) -> str:
    """Return the stack that has claimed one of a group's volumes."""
    return next((claim.owner for claim in group.claims if name in claim.sources), default)


def list_usable_copies(
    state: State, group: DataGroup, name: str, owner: str
) -> list[tuple[StandbyCopy, int]]:
    """Return the copies on which a volume's services could start, with the volume's index.

    A volume may have become a database since its files were copied.
    """
    return [
        (copy, index)
        for copy, index in list_standby_copies(state, name, owner)
        if copy.node_id != group.node_id and copy.node_id in state.nodes
        if copy.volumes[index].is_dump or not needs_one_moment(state, group.slots, name, owner)
    ]


def build_offer(copy: StandbyCopy, index: int, last: StandbyPass | None) -> StandbyOffer | None:
    """Return a volume of a copy, given the answer of its node; None without a complete pass."""
    if not (time_ns := copy.time_ns if last is None else from_api_time(last.Time)):
        return None
    name = build_standby_name(copy.id, last.side if last else 0, index)
    return StandbyOffer(
        source=StandbySource(copy_id=copy.id, index=index, name=name, time_ns=time_ns),
        node_id=copy.node_id,
        is_dump=copy.volumes[index].is_dump,
        is_available=last is not None,
    )


def is_newest_data(state: State, name: str, owner: str, offer: StandbyOffer | None) -> bool:
    """Return whether a copy is known to be newer than all backups, without their repository."""
    backup = find_valid_backup(state, find_backup_record(state, name, owner))
    # A restored cluster does not know the backups that were taken after its own.
    if offer is None or not offer.is_available or are_backups_paused(state):
        return False
    return backup is None or backup.time_ns < offer.source.time_ns


def define_from_standby(
    state: State, group: DataGroup, name: str, owner: str, offer: StandbyOffer
) -> RestoredVolume:
    """Return a volume that gets the data of its standby copy. Errors: Conflict."""
    if all(c.id != offer.source.copy_id for c, _ in list_usable_copies(state, group, name, owner)):
        raise Conflict(f"the standby copy of {name} has just changed: try again")
    load = find_own_load(state, name, owner) if offer.is_dump else None
    if offer.is_dump and load is None:
        raise Conflict(
            f"the standby copy of {name} is a dump: deploy its service with the label "
            f"{BACKUP_LOAD}, or use --from-backups"
        )
    volume = define_volume(state, name, owner, group, None)
    return replace(volume, standby=offer.source, load=load)


def map_open_copies(operation: VolumeOperation) -> Mapping[str, list[int]]:
    """Return the indexes that a restore takes of each copy that a late pass could still change."""
    indexes: dict[str, list[int]] = {}
    for volume in get_restore(operation).volumes:
        if volume.standby and not volume.standby.is_sealed:
            indexes.setdefault(volume.standby.copy_id, []).append(volume.standby.index)
    return indexes


def record_seal(
    copy_id: str, last: StandbyPass, tx: Transaction, operation: VolumeOperation
) -> VolumeOperation:
    """Store the pass whose data a restore takes. Errors: Conflict if the node has none."""
    for number, volume in enumerate(get_restore(operation).volumes):
        if volume.standby is None or volume.standby.copy_id != copy_id:
            continue
        if not last.Time:
            raise Conflict(f"the standby copy of {volume.name} was deleted")
        name = build_standby_name(copy_id, last.side, volume.standby.index)
        source = replace(
            volume.standby, name=name, time_ns=from_api_time(last.Time), is_sealed=True
        )
        copy_name = "" if volume.load else name
        operation = update_volume(tx, operation, number, standby=source, copy=copy_name)
    return operation


def settle_standby_copies(tx: Transaction, operation: VolumeOperation) -> VolumeOperation:
    """Outdate the copies of the data that a restore replaces, and note the writes that it loses."""
    restore, notes = get_restore(operation), [*operation.notes]
    for name in restore.given_up:
        outdate_standby_copies(tx, name, operation.owner)
    for volume in restore.volumes:
        outdate_standby_copies(tx, volume.name, volume.owner)
        if volume.standby and restore.is_takeover:
            notes.append(describe_loss(volume.name, volume.standby, restore.recovered_node))
    return replace(operation, notes=notes)


def list_losses(name: str, offer: StandbyOffer, node_name: str) -> list[str]:
    """Return the warnings for a recovery from a volume's standby copy."""
    files = [f"{name} gets back only what its dump contains"] if offer.is_dump else []
    return [describe_loss(name, offer.source, node_name), *files]


def describe_loss(name: str, source: StandbySource, node_name: str) -> str:
    """Describe the writes that a volume's standby copy lacks."""
    return (
        f"the writes to {name} after {format_whole_seconds(source.time_ns)} are lost, unless "
        f"{node_name} returns with its disk"
    )
