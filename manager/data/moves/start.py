"""Start the moves of named volumes, or of all volumes that keep services on some nodes."""

from __future__ import annotations

from typing import Final

from manager.data.core.locations import list_node_data, locate_data
from manager.data.moves.core.drains import add_drains
from manager.data.moves.core.plan import start_moves
from manager.data.operations.queries import render_operation
from manager.orchestrator.drain.operations import check_request
from manager.routing.env import ClusterEnv
from manager.state.core.tables import NODES
from manager.state.core.transaction import Transaction
from manager.state.refs import resolve
from skep.api.access.rights import AdminRequired
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import InvalidArgument
from skep.api.ids import new_object_id
from skep.api.types.data.volume_operations import MoveRequest, VolumeOperationStatus

_MAX_NAMES: Final = 100


async def move_volumes(env: ClusterEnv, request: MoveRequest) -> list[VolumeOperationStatus]:
    """Start all moves, or none. Errors: InvalidArgument, NotFound, Conflict, AdminRequired."""
    if bool(request.Volumes) == bool(request.FromNodes):
        raise InvalidArgument("name either volumes, or the nodes whose volumes are to move")
    if len(request.Volumes) + len(request.FromNodes) > _MAX_NAMES:
        raise InvalidArgument(f"name at most {_MAX_NAMES} volumes or nodes at a time")
    if request.Drain is not None:
        if env.rights is not UNRESTRICTED:
            raise AdminRequired(env.rights.user, "a drain")
        if not request.FromNodes:
            raise InvalidArgument("a drain follows only the moves of whole nodes: name the nodes")
        check_request(request.Drain)

    def change(tx: Transaction) -> list[VolumeOperationStatus]:
        target = resolve(NODES, tx.nodes, request.Node) if request.Node else None
        source_ids = [resolve(NODES, tx.nodes, ref).id for ref in request.FromNodes]
        locations = [locate_data(tx, name, env.rights) for name in request.Volumes]
        locations += [at for id_ in source_ids for at in list_node_data(tx, id_, env.rights)]
        moves = start_moves(
            tx,
            locations,
            target,
            new_object_id,
            source_ids,
            may_leave_members=request.Drain is not None,
        )
        if request.Drain is not None:
            moves = add_drains(tx, moves, dict.fromkeys(source_ids, request.Drain))
        return [render_operation(tx, move) for move in moves]

    return await (env.store.dry_run if request.DryRun else env.store.update)(change)
