"""Change a stored restore and its claims, as its driver proceeds."""

from __future__ import annotations

from msgspec.structs import replace

from manager.data.restores.core.lost_nodes import is_gone
from manager.orchestrator.claims.core.consumers import State
from manager.state.core.transaction import Transaction
from manager.state.objects.restore import Restore
from manager.state.objects.volume_operation import VolumeOperation
from skep.api.errors import Conflict


def get_restore(operation: VolumeOperation) -> Restore:
    """Return the parameters of an operation that is a restore."""
    assert operation.restore is not None
    return operation.restore


def update_volume(
    _: Transaction, operation: VolumeOperation, index: int, **changes: object
) -> VolumeOperation:
    """Return the operation with other fields of its nth volume."""
    restore = get_restore(operation)
    volumes = [*restore.volumes]
    volumes[index] = replace(volumes[index], **changes)
    return replace(operation, restore=replace(restore, volumes=volumes))


def check_source_lost(state: State, operation: VolumeOperation) -> None:
    """Give up a recovery if its node has come back, with newer data. Errors: Conflict."""
    restore = get_restore(operation)
    if restore.is_source_lost and not is_gone(state.nodes.get(operation.source_node_id)):
        raise Conflict(
            f"{restore.recovered_node} has come back, so the services go on there, with data that "
            "is newer than the backups"
        )


def settle_claims(tx: Transaction, operation: VolumeOperation) -> VolumeOperation:
    """Bind the claims to the restored volumes, and take from them the data that was given up."""
    restore = get_restore(operation)
    for claim in filter(None, map(tx.claims.get, operation.claim_ids)):
        restored = [name for name in claim.reserved if name in operation.volumes]
        settled = replace(
            claim,
            volumes=[name for name in (*claim.volumes, *restored) if name not in restore.given_up],
            reserved=[name for name in claim.reserved if name not in restored],
        )
        if claim.source in restore.given_up:
            # A reservation keeps the services together, and lets the node create the volume.
            settled = replace(claim, volumes=[], reserved=[claim.source])
        if settled != claim:
            tx.claims.update(settled)
    return replace(operation, restore=replace(restore, new_claim_ids=[]))
