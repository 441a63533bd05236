"""Homes whose node's disk has gone back in time, as after the restore of a machine's snapshot.

Their tasks run on the older data. Until a user restores or accepts it, no pass overwrites a standby
copy, and no backup expires. A member of a replication group needs no user once it follows a primary
that was not set back.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from msgspec.structs import replace

from manager.orchestrator.claims.core.consumers import State
from manager.orchestrator.claims.core.member_data import has_joined, list_member_data
from manager.state.core.transaction import Transaction
from manager.state.objects.claim import Claim, Setback
from manager.state.objects.service import Service
from manager.state.queries.compatibility import is_change_disabled
from manager.state.queries.replication import GroupMember, list_members
from manager.state.queries.volume_ids import find_backup_record, list_volume_claims
from skep.api.behavior_changes.v0_6 import KEPT_NEWER_COPIES


def list_set_back_sources(claim: Claim) -> list[str]:
    """Return a claim's volumes and folders that were set back, and have not been restored since."""
    if (setback := claim.setback) is None:
        return []
    restored = {
        name for name, point in claim.restores.items() if point.copies_ns > setback.found_ns
    }
    return [source for source in claim.volumes if source not in restored]


def keeps_newer_copies(state: State, volume: str, owner: str) -> bool:
    """Return whether a volume's standby copy and backups must stay, since they may be newer."""
    if is_change_disabled(state, KEPT_NEWER_COPIES):
        return False
    claims = list_volume_claims(state, volume, owner)
    return any(volume in list_set_back_sources(claim) for claim in claims)


def record_setback(tx: Transaction, node_id: str, from_ns: int, to_ns: int) -> None:
    """Mark the homes on a node. The span also covers an earlier one that is still open."""
    for claim in tx.claims.by(node=node_id):
        if not claim.volumes:
            continue
        earlier = claim.setback if list_set_back_sources(claim) else None
        snapshots = dict(_iter_newer_snapshots(tx, claim, from_ns))
        setback = Setback(
            from_ns=min(from_ns, earlier.from_ns) if earlier else from_ns,
            to_ns=to_ns,
            found_ns=tx.now_ns,
            snapshots=snapshots | (earlier.snapshots if earlier else {}),
        )
        tx.claims.update(replace(claim, setback=setback))


def accept_data(tx: Transaction, claims: Iterable[Claim]) -> None:
    """End the setbacks of claims, and of the other claims on the same data."""
    for claim in claims:
        for source in claim.volumes:
            for other in tx.claims.by(source=source, node=claim.node_id):
                if other.setback is not None:
                    tx.claims.update(replace(other, setback=None))


def accept_refilled_members(tx: Transaction, service: Service, primary: GroupMember) -> None:
    """End the setbacks of the members that follow the primary in a task that has started since."""
    members = [member for member in list_members(tx, service) if member.slot != primary.slot]
    if not any(c.setback for member in members for c in tx.claims.by(node=member.task.node_id)):
        return
    claims = {data.slot: data.claims for data in list_member_data(tx, service)}
    if any(map(list_set_back_sources, claims.get(primary.slot, ()))):
        return
    for member in filter(lambda member: has_joined(service, member), members):
        started_ns = member.task.running_ns
        own = claims.get(member.slot, ())
        accept_data(tx, [c for c in own if c.setback and started_ns > c.setback.found_ns])


def _iter_newer_snapshots(state: State, claim: Claim, from_ns: int) -> Iterator[tuple[str, str]]:
    for volume in claim.volumes:
        record = find_backup_record(state, volume, claim.owner)
        if record and record.last_good and record.last_good.time_ns > from_ns:
            yield volume, record.last_good.snapshot_id
