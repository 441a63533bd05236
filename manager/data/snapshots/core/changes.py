"""Select snapshots, and store their handover or start their deletion."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Final

from msgspec.structs import replace

from manager.data.backups.core.shrinkage import find_last_full
from manager.data.listing.core.users import index_users
from manager.data.operations.core.machine import start_operation
from manager.data.restores.core.snapshots import NoSuchSnapshot, StoredSnapshot
from manager.orchestrator.claims.core.consumers import State
from manager.state.core.transaction import Transaction
from manager.state.objects.access import SnapshotHandover
from manager.state.objects.backup import VolumeBackup
from manager.state.objects.owners import get_owner
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.data_owners import (
    find_snapshot_scope,
    get_access_settings,
    get_scope_id,
    is_snapshot_of,
)
from manager.state.queries.volume_ids import VolumeID, find_backup_record, is_same_volume
from skep.api.access.grants import NO_POLICY
from skep.api.errors import Conflict, InvalidArgument, NotFound
from skep.api.types.auth.access import get_scope_name
from skep.api.types.data.restores import SnapshotSelection
from skep.api.types.data.volume_operations import VolumeOperationKind

_MAX_FORGOTTEN: Final = 10_000
"""Bounds the log entry that stores the ids."""


def select_snapshots(
    state: State, selection: SnapshotSelection, snapshots: Sequence[StoredSnapshot]
) -> list[StoredSnapshot]:
    """Return the selected snapshots, which all have one scope. Errors: NoSuchSnapshot, Conflict."""
    selected, scope_ids = [], set()
    for stored in snapshots:
        snapshot, scope_id = stored.snapshot, find_snapshot_scope(state, stored.snapshot)
        if (
            not stored.origin
            and selection.Stack in ("", snapshot.Owner)
            and selection.Volume in ("", snapshot.Volume)
            and selection.Scope in ("", scope_id, get_scope_name(scope_id))
        ):
            selected.append(stored)
            scope_ids.add(scope_id)
    if selection.Scope in scope_ids:  # the identity of an older scope is also a later scope's name
        selected = [
            s for s in selected if find_snapshot_scope(state, s.snapshot) == selection.Scope
        ]
    elif len(scope_ids) > 1:
        raise Conflict(
            "several scopes own such snapshots: choose with "
            + " or ".join(f"--scope={scope_id}" for scope_id in sorted(scope_ids))
        )
    if not selected:
        raise NoSuchSnapshot("no snapshot of this cluster matches: see `skep volume backups`")
    if selection.IDs is not None and {*selection.IDs} != {s.snapshot.ID for s in selected}:
        raise Conflict("the snapshots have changed since they were listed: repeat the command")
    return selected


def select_with_sets(
    state: State, selection: SnapshotSelection, snapshots: Sequence[StoredSnapshot]
) -> list[StoredSnapshot]:
    """Select also the snapshots of each volume that shares a set, which a restore needs whole."""
    named = select_snapshots(state, replace(selection, IDs=None), snapshots)
    volumes = {member.volume_id for stored in named for member in (stored, *stored.others)}
    wider = replace(selection, Volume="", Scope=find_snapshot_scope(state, named[0].snapshot))
    return select_snapshots(state, wider, [s for s in snapshots if s.volume_id in volumes])


def resolve_scope_id(state: State, name: str) -> str:
    """Return the identity of a scope of the policy. Errors: NotFound."""
    for scope in (get_access_settings(state).policy or NO_POLICY).Scopes:
        if scope.Name == name:
            return scope.identity
    raise NotFound(f"scope {name[:64]!r} not found: see `skep scope ls`")


def hand_over(tx: Transaction, snapshots: Sequence[StoredSnapshot], scope_id: str) -> None:
    """Give the result of `select_snapshots` to a scope."""
    newest = {s.volume_id: s for s in sorted(snapshots, key=lambda stored: stored.time_ns)}
    handovers = [
        SnapshotHandover(
            stack=volume.owner,
            volume=volume.name,
            from_scope_id=find_snapshot_scope(tx, stored.snapshot),
            to_scope_id=scope_id,
            until_ns=stored.time_ns,
        )
        for volume, stored in newest.items()
    ]
    settings, ids = get_access_settings(tx), {stored.snapshot.ID for stored in snapshots}
    tx.access_settings.update(replace(settings, handovers=settings.handovers + handovers))
    for record in [r for r in tx.volume_backups if r.last_good and r.last_good.snapshot_id in ids]:
        _hand_over_record(tx, record, scope_id)


def _hand_over_record(tx: Transaction, record: VolumeBackup, scope_id: str) -> None:
    present = find_backup_record(tx, record.volume, record.owner)
    if scope_id != get_scope_id(tx, record.owner):
        tx.volume_backups.update(replace(record, former_scope_id=scope_id, schedule=""))
    elif present is None:
        tx.volume_backups.update(replace(record, former_scope_id=""))
    elif present.id != record.id:
        tx.volume_backups.update(_merge_records(present, record))
        tx.volume_backups.remove(record.id)


def _merge_records(present: VolumeBackup, former: VolumeBackup) -> VolumeBackup:
    """Continue a former scope's record, so that doubtful backups displace none of its snapshots."""
    if present.last_good is None:
        return replace(
            present,
            last_good=former.last_good,
            last_full=former.last_full,
            trial=former.trial,
            is_discarded=former.is_discarded,
        )
    return replace(
        present, last_full=present.last_full or find_last_full(former, present.last_good)
    )


def start_forgetting(
    tx: Transaction, snapshots: Sequence[StoredSnapshot], new_id: Callable[[], str]
) -> list[VolumeOperation]:
    """Start a prune of these snapshots in each repository. Errors: Conflict, InvalidArgument."""
    if len(snapshots) > _MAX_FORGOTTEN:
        raise InvalidArgument(
            f"at most {_MAX_FORGOTTEN} snapshots can be deleted at once: name one volume, or use "
            "`restic forget`"
        )
    users = index_users(tx)
    for name, owner in sorted({*_iter_dependent_volumes(tx, snapshots)}):
        for service in users.get(name, ()):
            if is_same_volume(tx, name, owner, get_owner(service)):
                raise Conflict(
                    f"{service.spec.Name} still mounts {name}, and may need these snapshots: "
                    "remove the service, or name another volume"
                )
    prunes = [
        VolumeOperation(
            id=new_id(),
            kind=VolumeOperationKind.PRUNE,
            repository=repository,
            forgotten_ids=[s.snapshot.ID for s in snapshots if s.repository == repository],
        )
        for repository in sorted({stored.repository for stored in snapshots})
    ]
    return [start_operation(tx, prune) for prune in prunes]


def _iter_dependent_volumes(
    state: State, snapshots: Sequence[StoredSnapshot]
) -> Iterator[VolumeID]:
    """Yield the snapshots' volumes, and each volume whose last backup is in a set with them."""
    yield from (
        s.volume_id for s in snapshots if is_snapshot_of(state, s.snapshot, s.snapshot.Owner)
    )
    set_ids = {stored.snapshot.SetID for stored in snapshots} - {""}
    for record in state.volume_backups:
        if record.last_good and record.last_good.set_id in set_ids and not record.former_scope_id:
            yield VolumeID(record.volume, record.owner)
