"""Change a stored restore and its claims, as its driver proceeds."""

from __future__ import annotations

from msgspec.structs import replace

from manager.data.operations.core.tasks import list_tasks
from manager.data.restores.core.lost_nodes import is_gone
from manager.orchestrator.claims.core.consumers import State
from manager.state.core.transaction import Transaction
from manager.state.objects.restore import GroupRestore, Restore
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.node_status import is_down_but_serving
from manager.state.queries.targets import is_live_task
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


def check_source(state: State, operation: VolumeOperation) -> None:
    """Give up if the old node has come back, or cannot stop its tasks. Errors: Conflict."""
    restore, source = get_restore(operation), state.nodes.get(operation.source_node_id)
    if restore.group is not None:
        # Once a survivor's volumes are replaced, the old group cannot go on.
        if restore.is_source_lost and not operation.is_irreversible:
            _check_lost_members(state, restore.group)
        return
    if restore.is_source_lost and not is_gone(source):
        raise Conflict(
            f"{restore.recovered_node} has come back, so the services go on there, with data that "
            "is newer than the backups"
        )
    # A forced recovery and a rollback have given up the data on that node.
    is_given_up = restore.recovered_node or operation.rollback_cause
    if is_given_up or source is None or source.id == operation.target_node_id:
        return
    for task in list_tasks(state, operation) if is_down_but_serving(source) else ():
        if task.node_id == source.id and is_live_task(task):
            raise Conflict(
                f"{source.display_name} is down, but {task.slot_name} still runs there, on the old "
                "data: start that node's daemon, and repeat the restore"
            )


def _check_lost_members(state: State, group: GroupRestore) -> None:
    for claim in filter(None, map(state.claims.get, group.homes)):
        if claim.node_id != group.homes[claim.id] and not is_gone(state.nodes.get(claim.node_id)):
            raise Conflict(f"{claim.hostname} has come back, so its member goes on there")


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
            settled = replace(claim, volumes=[], reserved=[claim.source], data_copy=None)
        if claim.first_start is not None and claim.first_start.source in operation.volumes:
            settled = replace(settled, first_start=None)
        if settled != claim:
            tx.claims.update(settled)
    return replace(operation, restore=replace(restore, new_claim_ids=[]))
