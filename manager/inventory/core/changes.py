"""Limits on nodes' volume reports, and the transactions that store a report."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import Final

from msgspec.structs import replace

from manager.state.core.additions import FIELDS, KINDS
from manager.state.core.query import View
from manager.state.core.tables import NODE_VOLUMES
from manager.state.core.transaction import Transaction
from manager.state.objects.node import NodeVolume, VolumeInventory, node_volume_id
from skep.api.types.data.node_volumes import (
    InventoryReply,
    InventoryReport,
    ReportedVolume,
    compute_digest,
)

MAX_NODE_VOLUMES: Final = 5_000
_MAX_CLUSTER_VOLUMES: Final = 200_000
_MIN_NODE_VOLUMES: Final = 20
_MAX_REPORTS_PER_S: Final = 50
_MIN_PERIOD_S: Final = 10.0
_CHUNK_SIZE: Final = 200


def build_reply(view: View, node_id: str) -> InventoryReply:
    """Return the digest of a node's stored report, and the node's share of the cluster's limits."""
    node_count = max(len(view.nodes), 1)
    period_s = max(_MIN_PERIOD_S, node_count / _MAX_REPORTS_PER_S)
    if view.schema < KINDS[NODE_VOLUMES.kind]:
        return InventoryReply(PeriodSeconds=period_s)
    inventory = find_inventory(view, node_id)
    share = _MAX_CLUSTER_VOLUMES // node_count
    return InventoryReply(
        Digest="" if inventory is None else inventory.digest,
        MaxVolumes=min(max(share, _MIN_NODE_VOLUMES), MAX_NODE_VOLUMES),
        PeriodSeconds=period_s,
    )


def find_inventory(state: View | Transaction, node_id: str) -> VolumeInventory | None:
    """Return a node's last report; None if there is none, or the engine version has changed."""
    node, inventory = state.nodes.get(node_id), state.volume_inventories.get(node_id)
    if node is None or inventory is None:
        return None
    return inventory if inventory.engine_version == node.description.Engine.EngineVersion else None


def plan_changes(
    view: View, node_id: str, report: InventoryReport
) -> Iterator[Callable[[Transaction], None]]:
    """Yield the changes that store a report. The inventory is incomplete until all are applied."""
    stored = {volume.id: volume for volume in view.node_volumes.by(node=node_id)}
    writes: list[tuple[str, NodeVolume | None]] = []
    for reported in report.Volumes or ():
        volume = _to_stored(node_id, reported)
        if volume.preview_id and view.schema < FIELDS[NodeVolume]["preview_id"]:
            volume = replace(volume, preview_id="")
        old = stored.pop(volume.id, None)
        if old is None or replace(volume, meta=old.meta) != old:
            writes.append((volume.id, volume))
    writes += [(volume_id, None) for volume_id in stored]
    while len(writes) > _CHUNK_SIZE:
        chunk, writes = writes[:_CHUNK_SIZE], writes[_CHUNK_SIZE:]
        yield partial(_write, VolumeInventory(id=node_id), chunk)
    digest = compute_digest(report)
    inventory = VolumeInventory(id=node_id, digest=digest, is_complete=report.IsComplete)
    yield partial(_write, inventory, writes)


def forget_node(tx: Transaction, node_id: str) -> None:
    """Delete the records of a removed node's volumes and machine."""
    for volume in tx.node_volumes.by(node=node_id):
        tx.node_volumes.remove(volume.id)
    if node_id in tx.volume_inventories:
        tx.volume_inventories.remove(node_id)
    if node_id in tx.node_machines:
        tx.node_machines.remove(node_id)


def _write(
    inventory: VolumeInventory, writes: Sequence[tuple[str, NodeVolume | None]], tx: Transaction
) -> None:
    node = tx.nodes.require(inventory.id)
    version = node.description.Engine.EngineVersion
    # The next preview of a stack must not find the volumes that the node is about to delete.
    ended_ids = {ended.id for ended in node.ended_previews}
    for volume_id, volume in writes:
        old = tx.node_volumes.get(volume_id)
        if volume is None:
            if old is not None:
                tx.node_volumes.remove(volume_id)
        elif old is None:
            if volume.preview_id not in ended_ids:
                tx.node_volumes.create(volume)
        else:
            tx.node_volumes.update(replace(volume, meta=old.meta))
    inventory = replace(inventory, engine_version=version)
    if (previous := tx.volume_inventories.get(inventory.id)) is None:
        tx.volume_inventories.create(inventory)
    else:
        tx.volume_inventories.update(replace(inventory, meta=previous.meta))


def _to_stored(node_id: str, volume: ReportedVolume) -> NodeVolume:
    return NodeVolume(
        id=node_volume_id(node_id, volume.Name),
        node_id=node_id,
        name=volume.Name,
        driver=volume.Driver,
        storage=volume.Storage,
        created_at=volume.CreatedAt,
        owner=volume.Owner,
        copy_of=volume.CopyOf,
        writer=volume.Writer,
        preview_id=volume.PreviewID,
    )
