"""Resolve a volume's name to its identity, and find the records that refer to that volume.

A name is unique only on one node: two scopes can each have a volume `pgdata`, which are called
*namesakes*. A volume is identified by its name and the stack that owns it. No user can change
either, and both survive a move, a restore and the loss of the node.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.backup import GoodBackup, VolumeBackup
from manager.state.objects.claim import Claim
from manager.state.objects.node import NodeVolume
from manager.state.objects.restore import RestorePoint
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.scopes import find_stack_scope, has_volume_access, may_use_volume


class VolumeID(NamedTuple):
    """A volume's identity in the cluster. `owner` is "" for a volume outside the stacks."""

    name: str
    owner: str


def list_volume_claims(state: View | Transaction, name: str, stack: str) -> list[Claim]:
    """Return the claims on the volume that `stack` knows by a name, without those of namesakes."""
    claims = state.unfiltered.claims.by(source=name)
    return [claim for claim in claims if has_volume_access(state, stack, name, claim.owner)]


def list_volume_copies(state: View | Transaction, name: str, stack: str) -> list[NodeVolume]:
    """Return the nodes' copies of the volume that `stack` knows by a name, without namesakes."""
    copies = state.unfiltered.node_volumes.by(volume=name)
    return [copy for copy in copies if has_volume_access(state, stack, name, copy.owner)]


def find_namesake_nodes(state: View | Transaction, names: Iterable[str], stack: str) -> set[str]:
    """Return the nodes that would reject a stack's task, since a namesake has a volume's name."""
    if find_stack_scope(state, stack) is None:
        return set()
    state, node_ids = state.unfiltered, set[str]()
    for name in names:
        holders: list[Claim | NodeVolume] = [
            *state.claims.by(source=name),
            *state.node_volumes.by(volume=name),
        ]
        node_ids |= {h.node_id for h in holders if not may_use_volume(state, stack, name, h.owner)}
    return node_ids


def find_volume_owner(state: View | Transaction, name: str, stack: str) -> str | None:
    """Return the owner of the volume that `stack` mounts under a name; None if it does not exist.

    Of several stacks that have claimed one volume, the first owns it.
    """
    if claims := list_volume_claims(state, name, stack):
        homes = {claim.node_id for claim in claims if claim.owner == stack}
        claims = [claim for claim in claims if claim.node_id in homes] or claims
        return min(claims, key=lambda claim: (claim.meta.created_ns, claim.owner)).owner
    owners = {copy.owner for copy in list_volume_copies(state, name, stack)}
    return min(owners, key=lambda owner: (not owner, owner != stack, owner), default=None)


def is_same_volume(state: View | Transaction, name: str, stack: str, other: str) -> bool:
    """Return whether a name stands for one volume in two stacks."""
    if stack == other:
        return True
    owner = find_volume_owner(state, name, stack)
    return owner == find_volume_owner(state, name, other) and (
        owner is not None or find_stack_scope(state, stack) is find_stack_scope(state, other)
    )


def find_backup_record(state: View | Transaction, name: str, stack: str) -> VolumeBackup | None:
    """Return the record of a volume's backups; never that of a namesake, or of a former scope."""
    records = (
        record
        for record in state.volume_backups.by(volume=name)
        if not record.former_scope_id and is_same_volume(state, name, stack, record.owner)
    )
    return min(records, key=lambda record: (record.owner != stack, record.id), default=None)


def is_backup_outdated(state: View | Transaction, record: VolumeBackup) -> bool:
    """Return whether a restore has given a volume other data since its last good backup."""
    last, points = record.last_good, _list_restore_points(state, record)
    return last is not None and any(
        p.outdated_id == last.snapshot_id != p.snapshot_id for p in points
    )


def find_valid_backup(state: View | Transaction, record: VolumeBackup | None) -> GoodBackup | None:
    """Return a volume's last good backup, unless a user has discarded that data since."""
    if record is None or (record.is_discarded and not _list_restore_points(state, record)):
        return None
    return record.last_good


def _list_restore_points(state: View | Transaction, record: VolumeBackup) -> list[RestorePoint]:
    claims = list_volume_claims(state, record.volume, record.owner)
    return [claim.restores[record.volume] for claim in claims if record.volume in claim.restores]


def list_volume_operations(
    state: View | Transaction, name: str, stack: str
) -> list[VolumeOperation]:
    """Return the moves, backups and restores of a volume, without those of namesakes."""
    operations = state.unfiltered.volume_operations.by(volume=name)
    return [o for o in operations if is_same_volume(state, name, stack, o.owner)]
