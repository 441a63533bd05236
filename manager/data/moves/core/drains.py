"""Drains that follow moves. They are stored with the moves, so they need no client."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from msgspec.structs import replace

from manager.orchestrator.drain.core.lifecycle import request_drain
from manager.state.core.additions import FIELDS
from manager.state.core.transaction import Transaction
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.compatibility import is_change_disabled
from skep.api.behavior_changes.v0_5_data import DRAINS_AFTER_MOVES
from skep.api.types.data.volume_operations import VolumeOperationPhase
from skep.api.types.nodes import DrainRequest


def add_drains(
    tx: Transaction, moves: Sequence[VolumeOperation], drains: Mapping[str, DrainRequest]
) -> list[VolumeOperation]:
    """Make drains, given by node id, wait for all of these moves; return the updated moves."""
    if not moves:
        _start_drains(tx, drains)
    # The client then starts the drains, unless its user interrupts it.
    if tx.schema < FIELDS[VolumeOperation]["drains"] or is_change_disabled(tx, DRAINS_AFTER_MOVES):
        return [*moves]
    return [
        tx.volume_operations.update(replace(move, drains={**move.drains, **drains}))
        for move in moves
    ]


def settle_drains(tx: Transaction, ended: VolumeOperation) -> None:
    """Start the drains whose last move has completed, or call off those of a failed move."""
    others = [
        other
        for other in tx.volume_operations
        if other.is_active and other.id != ended.id and other.drains.keys() & ended.drains.keys()
    ]
    if ended.phase is VolumeOperationPhase.COMPLETED:
        waiting_ids = {node_id for other in others for node_id in other.drains}
        _start_drains(tx, {id_: d for id_, d in ended.drains.items() if id_ not in waiting_ids})
        return
    for other in others:
        drains = {id_: drain for id_, drain in other.drains.items() if id_ not in ended.drains}
        tx.volume_operations.update(replace(other, drains=drains))


def _start_drains(tx: Transaction, drains: Mapping[str, DrainRequest]) -> None:
    for node in filter(None, map(tx.nodes.get, drains)):
        drained = request_drain(node, drains[node.id], tx.now_ns, tx.tasks.by(node=node.id))
        if drained is not node:
            tx.nodes.update(drained)
