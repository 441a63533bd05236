"""Start the moves of named volumes, or of all volumes whose home is one of some nodes."""

from __future__ import annotations

from typing import Final

from manager.data.core.locations import DataLocation, locate_data
from manager.data.moves.core.plan import start_moves
from manager.data.operations.queries import render_operation
from manager.inventory.core.locations import has_volume
from manager.routing.env import ClusterEnv
from manager.state.core.tables import NODES
from manager.state.core.transaction import Transaction
from manager.state.refs import resolve
from skep.api.access.unrestricted import UNRESTRICTED
from skep.api.errors import InvalidArgument
from skep.api.ids import new_id
from skep.api.types.volume_operations import MoveRequest, VolumeOperationStatus

_MAX_NAMES: Final = 100


async def move_volumes(env: ClusterEnv, request: MoveRequest) -> list[VolumeOperationStatus]:
    """Start all of the moves, or none. Errors: InvalidArgument, NotFound, Conflict."""
    if bool(request.Volumes) == bool(request.FromNodes):
        raise InvalidArgument("name either volumes, or the nodes whose volumes are to move")
    if len(request.Volumes) + len(request.FromNodes) > _MAX_NAMES:
        raise InvalidArgument(f"name at most {_MAX_NAMES} volumes or nodes at a time")

    def change(tx: Transaction) -> list[VolumeOperationStatus]:
        target = resolve(NODES, tx.nodes, request.Node) if request.Node else None
        source_ids = [resolve(NODES, tx.nodes, ref).id for ref in request.FromNodes]
        locations = [locate_data(tx, name, env.rights) for name in request.Volumes]
        locations += _list_homed_volumes(env, tx, source_ids)
        moves = start_moves(tx, locations, target, new_id, source_ids)
        return [render_operation(tx, move) for move in moves]

    return await (env.store.dry_run if request.DryRun else env.store.update)(change)


def _list_homed_volumes(
    env: ClusterEnv, tx: Transaction, node_ids: list[str]
) -> list[DataLocation]:
    """Return the volumes whose home is one of the nodes."""
    locations = []
    for claim in sorted(tx.claims if node_ids else (), key=lambda claim: claim.name):
        is_visible = env.rights is UNRESTRICTED or env.rights.allows("list", "claim", claim.owner)
        for name in claim.volumes if claim.node_id in node_ids and is_visible else ():
            if not name.startswith("/") and has_volume(tx, claim.node_id, name) is not False:
                claims = [c for c in tx.claims.by(source=name) if c.node_id == claim.node_id]
                locations.append(
                    DataLocation(name=name, owner=claim.owner, node_id=claim.node_id, claims=claims)
                )
    return locations
