"""Adapt the state of a backup, in the first transaction of the restored cluster."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from msgspec.structs import replace

from manager.data.operations.core.machine import end_operation
from manager.orchestrator.claims.core.adoption import (
    list_mounting_tasks,
    list_nodes_with_copy,
    list_running_node_ids,
)
from manager.orchestrator.claims.core.binding import build_claim, store_claim
from manager.orchestrator.claims.core.consumers import (
    State,
    VolumeConsumer,
    find_mount_claims,
    get_service_consumer,
    is_on_shared_storage,
    list_slots,
)
from manager.orchestrator.claims.core.mounts import DataKind, DataMount
from manager.services.core.backup_settings import list_backup_settings
from manager.state.core.transaction import Transaction
from manager.state.objects.backup import CLUSTER_STATE, backup_record_id
from manager.state.objects.cluster import FormerNode
from manager.state.queries.node_status import mark_down
from skep.api.types.data.volume_operations import VolumeOperationPhase

_ENDED_MESSAGE: Final = "the cluster was restored from a backup that was taken while it ran"


def end_operations(tx: Transaction) -> None:
    """Fail the volume operations that were active, which releases their claims.

    They have ended long ago, so resuming one could replace newer data.
    """
    for operation in [operation for operation in tx.volume_operations if operation.is_active]:
        failed = end_operation(tx, operation, VolumeOperationPhase.FAILED, _ENDED_MESSAGE)
        tx.volume_operations.update(failed)


def give_up_nodes(tx: Transaction) -> None:
    """Count all nodes as lost, so that tasks wait for their data, and pause the backup schedules.

    A worker that has survived is up again as soon as it connects.
    """
    _claim_backed_up_volumes(tx)
    for claim in [claim for claim in tx.claims if claim.reserved]:
        # The task may have started and written its volume after the backup.
        tx.claims.update(replace(claim, volumes=claim.sources, reserved=[]))
    if (record := tx.volume_backups.get(backup_record_id(CLUSTER_STATE))) and record.failure:
        # The state cannot know that its own backup has ended these failures.
        tx.volume_backups.update(replace(record, failure=None))
    nodes = [*tx.nodes]
    for node in nodes:
        tx.nodes.update(replace(mark_down(node), is_serving=False))
    for cluster in tx.clusters:
        formers = {former.id: former for former in cluster.former_nodes} | {
            node.id: FormerNode(id=node.id, hostname=node.display_name, labels=node.spec.Labels)
            for node in nodes
        }
        tx.clusters.update(
            replace(cluster, former_nodes=[*formers.values()], backups_paused_ns=tx.now_ns)
        )


def list_backed_up_volumes(state: State) -> set[str]:
    """Return the volumes that may have snapshots. The first may be newer than the state."""
    recorded = {record.volume for record in state.volume_backups if record.last_good}
    return {volume.name for volume in list_backup_settings(state)} | recorded


def _claim_backed_up_volumes(tx: Transaction) -> None:
    """Give a home to each volume that has backups, or its service would start on an empty one."""
    volumes = list_backed_up_volumes(tx)
    for consumer, mount in _iter_volume_mounts(tx):
        is_local = mount.source in volumes and not is_on_shared_storage(
            tx, mount.source, consumer.stack
        )
        if is_local and not find_mount_claims(tx, consumer, mount):
            _claim_volume(tx, consumer, mount)


def _claim_volume(tx: Transaction, consumer: VolumeConsumer, mount: DataMount) -> None:
    tasks = list_mounting_tasks(tx, consumer, mount)
    node_ids = [
        *list_running_node_ids(tx, tasks),
        *list_nodes_with_copy(tx, consumer, mount, tasks),
        *sorted(node.id for node in tx.nodes),  # any lost node makes the service wait
    ]
    store_claim(tx, build_claim(tx, consumer, mount.source, node_ids[0], is_bound=True))


def _iter_volume_mounts(tx: Transaction) -> Iterator[tuple[VolumeConsumer, DataMount]]:
    for service in [service for service in tx.services if not service.is_removed]:
        consumer = get_service_consumer(tx, service)
        for slot in list_slots(tx, consumer) if consumer else ():
            yield from ((slot, mount) for mount in slot.mounts if mount.kind is DataKind.VOLUME)
