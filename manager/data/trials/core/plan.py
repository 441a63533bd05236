"""Plan the trial of a volume's last backup: its snapshots, its replicas and its node."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from msgspec.structs import replace

from manager.data.core.groups import find_group
from manager.data.core.locations import DataLocation
from manager.data.core.targets import Demand, explain_architectures, map_architectures
from manager.data.repositories.core.access import load_repository
from manager.data.restores.core.progress import get_restore
from manager.data.restores.core.snapshots import StoredSnapshot
from manager.data.restores.core.volumes import define_volume
from manager.data.status.core.proof_inputs import compute_inputs_digest
from manager.data.trials.core.task import describe_replica, needs_surroundings
from manager.orchestrator.claims.core.consumers import State, VolumeConsumer
from manager.orchestrator.claims.core.mounts import DataKind
from manager.orchestrator.claims.core.node_choice import list_suitable_nodes
from manager.scheduler.core.scopes import may_run_on
from manager.services.core.backup_admission import is_database_of
from manager.services.core.backup_settings import BackupSettings, find_backup_settings
from manager.state.objects.backup import GoodBackup, VolumeBackup
from manager.state.objects.restore import Restore, RestoredVolume
from manager.state.objects.trial import Trial, TrialReplica
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.node_release import has_engine_0_5
from manager.state.queries.node_status import get_node_name, is_schedulable
from manager.state.queries.scopes import find_stack_scope
from manager.state.queries.volume_ids import find_backup_record
from skep.api.errors import Conflict
from skep.api.types.data.volume_operations import VolumeOperationKind
from skep.api.types.data.volume_steps import Snapshot
from skep.api.types.nodes import NodeAvailability
from skep.process.times import to_api_time

_KINDS_THAT_NEED_ROOM: Final = (VolumeOperationKind.MOVE, VolumeOperationKind.RESTORE)


def build_trial(state: State, location: DataLocation, operation_id: str) -> VolumeOperation:
    """Return the trial of the set that has a volume's last backup. Errors: Conflict, NotFound."""
    state, name = state.unfiltered, location.name
    record = find_backup_record(state, name, location.owner)
    if record is None or record.last_good is None:
        raise Conflict(f"{name} has no backup yet: run `skep volume backup {name}`")
    group = find_group(state, location)
    volumes = [
        define_volume(state, stored.snapshot.Volume, record.owner, group, stored)
        for stored in _list_set(state, record, record.last_good)
    ]
    replicas = _plan_replicas(state, volumes, group.slots)
    digests = {v.name: compute_inputs_digest(state, v.name, v.owner) for v in volumes}
    trial = VolumeOperation(
        id=operation_id,
        kind=VolumeOperationKind.TRIAL,
        owner=record.owner,
        restore=Restore(volumes=volumes),
        trial=Trial(replicas=replicas, inputs_digests=digests),
    )
    avoided_id = record.trial.node_id if record.trial and record.trial.obstacle else ""
    return replace(trial, target_node_id=_choose_node(state, trial, location.node_id, avoided_id))


def list_trials(state: State, stack: str) -> list[VolumeOperation]:
    """Return the active trials of a stack's scope."""
    scope = find_stack_scope(state, stack)
    trials = (o for o in state.unfiltered.volume_operations.scan() if o.trial and o.is_active)
    return [trial for trial in trials if find_stack_scope(state, trial.owner) is scope]


def list_consumers(state: State, operation: VolumeOperation) -> list[VolumeConsumer]:
    """Return the replicas for which a trial runs a task, to load a dump or to start."""
    loads = [volume.load for volume in operation.restore.volumes] if operation.restore else []
    slots = [(load.service_id, load.slot) for load in loads if load]
    slots += [(r.service_id, r.slot) for r in operation.trial.replicas] if operation.trial else []
    return [describe_replica(state, state.services.require(id_), slot) for id_, slot in slots]


def explain_interruption(state: State, trial: VolumeOperation) -> str:
    """Return why a trial must end without a verdict; "" if it may go on."""
    state, node_name = state.unfiltered, get_node_name(state, trial.target_node_id)
    node = state.nodes.get(trial.target_node_id)
    if node is None or node.spec.Availability != NodeAvailability.ACTIVE:
        return f"{node_name} takes no tasks now"
    for other in state.volume_operations.scan():
        needs_room = other.is_active and other.kind in _KINDS_THAT_NEED_ROOM
        if needs_room and other.target_node_id == node.id:
            return f"a {other.kind} needs the disk of {node_name}"
    return ""


def _list_set(state: State, record: VolumeBackup, backup: GoodBackup) -> list[StoredSnapshot]:
    """Return the snapshots of a backup, as far as the records describe them."""
    snapshots = []
    for name in backup.set_volumes or [record.volume]:
        other = find_backup_record(state, name, record.owner)
        if other is None or (last := other.last_good) is None or last.set_id != backup.set_id:
            raise Conflict(
                f"{record.volume} is no longer backed up with {name}: run "
                f"`skep volume backup {record.volume}`"
            )
        snapshot = Snapshot(
            ID=last.snapshot_id,
            Time=to_api_time(last.time_ns),
            Volume=name,
            Owner=other.owner,
            IsDump=last.is_dump,
        )
        snapshots.append(StoredSnapshot(snapshot, last.repository))
    return snapshots


def _plan_replicas(
    state: State, volumes: Sequence[RestoredVolume], slots: Sequence[VolumeConsumer]
) -> list[TrialReplica]:
    """Return one writer of each volume, unless it has neither a start nor a query to run."""
    by_writer: dict[tuple[str, int], list[BackupSettings]] = {}
    for volume in volumes:
        settings = find_backup_settings(state, volume.name, volume.owner)
        name, slot = _find_writer(settings, slots)
        if (service := state.services.find(name=name)) and not service.is_removed:
            by_writer.setdefault((service.id, slot or 1), []).append(settings)
    names = {volume.name for volume in volumes}
    replicas = (_plan_replica(state, *writer, own, names) for writer, own in by_writer.items())
    return [replica for replica in replicas if replica.starts or replica.queries]


def _find_writer(settings: BackupSettings, slots: Sequence[VolumeConsumer]) -> tuple[str, int]:
    if settings.service_name:
        return settings.service_name, settings.slot
    writers = (
        (slot.name, slot.slot)
        for slot in slots
        if slot.slot and slot.stack == settings.owner
        if any(mount.is_written and mount.source == settings.volume for mount in slot.mounts)
    )
    return min(writers, default=("", 0))


def _plan_replica(
    state: State, service_id: str, slot: int, volumes: Sequence[BackupSettings], restored: set[str]
) -> TrialReplica:
    service = state.services.require(service_id)
    consumer = describe_replica(state, service, slot)
    is_database = any(v.dump or is_database_of(consumer, v.volume) for v in volumes)
    declared = [v.starts_in_trial for v in volumes if v.starts_in_trial is not None]
    needs_more = needs_surroundings(state, consumer, restored)
    starts = all(declared) if declared else is_database or not needs_more
    is_server = is_database or any(volume.stops for volume in volumes)
    return TrialReplica(
        service_id=service_id,
        slot=slot,
        starts=starts and service.job is None,
        is_self_contained=bool(declared) or (is_server and not needs_more),
        queries=[*dict.fromkeys(volume.query for volume in volumes if volume.query)],
    )


def _choose_node(state: State, trial: VolumeOperation, home_id: str, avoided_id: str) -> str:
    """Prefer the home, which has the image and the secrets; after an obstacle, the next node."""
    consumers, scope = list_consumers(state, trial), find_stack_scope(state, trial.owner)
    needs_home = any(load_repository(state, name).is_folder for name in trial.repositories) or any(
        mount.kind is DataKind.BIND for consumer in consumers for mount in consumer.mounts
    )
    volumes = get_restore(trial).volumes
    demand = Demand(
        volumes=[volume.name for volume in volumes],
        owner=trial.owner,
        source_id=home_id,
        slots=[*consumers],
        architectures=map_architectures(volumes),
    )
    nodes = [
        node
        for node in list_suitable_nodes(state, consumers)
        if is_schedulable(node) and (node.id == home_id or not needs_home)
        if (scope is None or may_run_on(scope, node))
        and not explain_architectures(state, demand, node)
    ]
    if not nodes:
        needed = get_node_name(state, home_id) if needs_home else "a node that suits the service"
        raise Conflict(f"a trial needs {needed} to take tasks")
    if not (node_ids := [node.id for node in nodes if has_engine_0_5(node)]):
        raise Conflict(f"a trial needs Skep 0.5.0 or later: upgrade {nodes[0].display_name}")
    node_ids.sort(key=lambda node_id: (node_id != home_id, node_id))
    index = node_ids.index(avoided_id) + 1 if avoided_id in node_ids else 0
    return node_ids[index % len(node_ids)]
