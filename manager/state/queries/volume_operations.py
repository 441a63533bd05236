"""Find the volume operation that works on a claim's data, and the nodes that take its steps."""

from __future__ import annotations

from collections.abc import Iterable

from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.claim import Claim
from manager.state.objects.owners import get_owner
from manager.state.objects.service import Service
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.node_status import is_up
from manager.state.queries.volume_ids import list_volume_claims
from skep.api.errors import Conflict


class VolumeBusy(Conflict):
    """A move, backup or restore of the data is in progress."""

    def __init__(self, operation: VolumeOperation) -> None:
        super().__init__(
            f"the {operation.title} is in progress: wait for it, or use "
            f"`skep volume cancel {operation.id[:12]}`"
        )


def list_claim_operations(state: View | Transaction, claim: Claim) -> list[VolumeOperation]:
    """Return the active operations that stop the claim's tasks, now or later."""
    return state.unfiltered.volume_operations.by(claim=claim.id)


def find_hold(state: View | Transaction, claims: Iterable[Claim]) -> VolumeOperation | None:
    """Return the operation that keeps the tasks of one of these claims from running, if any."""
    operations = (o for claim in claims for o in list_claim_operations(state, claim))
    return next((operation for operation in operations if operation.holds_claims), None)


def list_stops(view: View, service: Service) -> list[VolumeOperation]:
    """Return the operations, ended ones too, that have stopped a service or part of its stack."""
    if owner := get_owner(service):
        return [o for o in view.volume_operations.by(owner=owner) if o.stopped_ns]
    return [
        operation
        for operation in view.volume_operations
        if operation.stopped_ns and not operation.owner
        if any(service.id in view.services.list_ids(mount=name) for name in operation.volumes)
    ]


def are_backups_paused(state: View | Transaction) -> bool:
    """Return whether the cluster was restored from a repository, and has not resumed its schedules.

    It may be a rehearsal, whose snapshots would hide those of the original from the next restore.
    """
    return any(cluster.backups_paused_ns for cluster in state.unfiltered.clusters)


def has_unrecovered_volumes(state: View | Transaction) -> bool:
    """Return whether a volume with backups has its home on a node that is down or gone."""
    return any(
        claim.node_id and not is_up(state.unfiltered.nodes.get(claim.node_id))
        for record in state.volume_backups
        if record.volume and (record.last_good or record.schedule)
        for claim in list_volume_claims(state, record.volume, record.owner)
    )
