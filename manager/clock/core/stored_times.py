"""The inventory of the times in the cluster's state. A test fails if a time is missing here."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from enum import Enum, auto
from functools import cache
from typing import Any, Final, get_args

from msgspec import Struct, structs

from manager.state.objects import (
    access,
    alert,
    backup,
    certificate,
    claim,
    cluster,
    group,
    image,
    machine,
    major_upgrade,
    node,
    preview,
    restore,
    rollout,
    secret,
    service,
    stack,
    standby_copy,
    task,
    volume_operation,
)
from manager.state.objects.meta import Meta
from manager.state.objects.signing_key import SigningKey
from skep.api.types.auth.access import Credential
from skep.api.types.cluster.autoscale import ScalingDecision
from skep.api.types.data.volume_steps import Snapshot
from skep.api.types.deploys.rollouts import RolloutResult
from skep.api.types.services import UpdateStatus
from skep.api.types.tasks import TaskStatus
from skep.process.times import SECOND_NS, from_api_time, to_api_time


class TimeKind(Enum):
    """How a stored time relates to the cluster time."""

    EVENT = auto()
    """When something happened. It is never in the future."""
    DEADLINE = auto()
    """The cluster time of a write, plus a duration."""
    FIXED = auto()
    """A duration, or a time that also exists outside the store. No step changes it."""


def _list(events: str = "", *, deadlines: str = "", fixed: str = "") -> dict[str, TimeKind]:
    names = {TimeKind.EVENT: events, TimeKind.DEADLINE: deadlines, TimeKind.FIXED: fixed}
    return {name: kind for kind, text in names.items() for name in text.split()}


STORED_TIMES: Final[Mapping[type[Struct], Mapping[str, TimeKind]]] = {
    Meta: _list("created_ns updated_ns"),
    access.FormerScope: _list(fixed="until_ns"),
    access.SnapshotHandover: _list(fixed="until_ns"),
    access.UsedIdToken: _list(fixed="expires_s"),
    alert.Alert: _list("since_ns"),
    alert.AlertEvent: _list("time_ns"),
    alert.AlertQueue: _list("ended_ns batches_ns failed_ns"),
    backup.BackupFailure: _list("time_ns"),
    backup.BackupRepository: _list("opened_ns"),
    backup.GoodBackup: _list("time_ns"),
    backup.TrialRecord: _list("proven_ns"),
    backup.Upkeep: _list("succeeded_ns"),
    backup.VolumeBackup: _list("scheduled_ns", fixed="latest_date_ns"),
    certificate.IssuedCertificate: _list(
        "received_ns", deadlines="advice_ns", fixed="not_before_ns not_after_ns renew_ns"
    ),
    certificate.OrderFailure: _list("at_ns", deadlines="retry_after_ns"),
    certificate.PendingOrder: _list("placed_ns"),
    certificate.TxtRecord: _list(deadlines="retry_ns"),
    claim.DataCopy: _list("time_ns"),
    claim.FirstStart: _list("started_ns"),
    claim.Setback: _list("found_ns", fixed="from_ns to_ns"),
    cluster.Cluster: _list("backups_paused_ns running_ns", fixed="removed_nodes"),
    cluster.Downtime: _list("start_ns end_ns"),
    cluster.ExpiringToken: _list(deadlines="expires_ns"),
    cluster.NetworkKey: _list("created_ns"),
    group.GroupRecord: _list("outage_ns"),
    group.Switchover: _list("requested_ns ended_ns"),
    image.LocalImage: _list("short_since_ns"),
    image.LocalTag: _list(fixed="tagged_ns"),
    machine.DiskMark: _list(fixed="time_ns"),
    major_upgrade.MajorUpgrade: _list("started_ns", fixed="stop_s"),
    node.Node: _list("offline_since_ns stop_announced_ns"),
    node.NodeDrain: _list("started_ns ended_ns", deadlines="deadline_ns"),
    node.NodeVolume: _list(fixed="created_at"),
    node.NodeWireGuard: _list("key_created_ns"),
    preview.Preview: _list("started_ns ended_ns", deadlines="expires_ns", fixed="remaining_ns"),
    restore.CopyOrigin: _list("time_ns"),
    restore.RestorePoint: _list("copies_ns", fixed="backups_ns"),
    restore.StandbySource: _list(fixed="time_ns"),
    rollout.Analysis: _list(fixed="interval_ns"),
    rollout.Notification: _list("time_ns"),
    rollout.Rollout: _list("checked_ns since_ns attempt_started_ns", fixed="bake_ns deadline_ns"),
    rollout.SmokeTest: _list("attempt_started_ns"),
    rollout.Step: _list(fixed="hold_ns"),
    secret.RemovedValue: _list("created_ns"),
    secret.VersionRecord: _list("created_ns"),
    service.ImageCheck: _list(fixed="expires_ns"),
    service.JobRun: _list("started_ns considered_ns"),
    service.Service: _list("immediate_rollback_at"),
    stack.SavedContent: _list("replaced_ns"),
    stack.StackRevision: _list("progress_ns", fixed="deadline_ns watch_ns"),
    stack.WatchPeriod: _list("started_ns", deadlines="ends_ns"),
    standby_copy.StandbyCopy: _list("time_ns failed_ns"),
    task.Crash: _list("time_ns"),
    task.CrashCount: _list("first_ns last_ns", fixed="longest_run_ns"),
    task.Task: _list("restart_times_ns running_ns ended_ns", deadlines="start_ns"),
    task.TaskReload: _list("requested_ns healthy_ns failed_ns"),
    volume_operation.BackupParameters: _list(fixed="time_ns"),
    volume_operation.VolumeOperation: _list("stopped_ns", fixed="sequence"),
    Credential: _list("Created", deadlines="Expires"),
    RolloutResult: _list("StartedAt EndedAt"),
    ScalingDecision: _list("Time"),
    SigningKey: _list("since_ns"),
    Snapshot: _list(fixed="Time"),
    TaskStatus: _list("Timestamp"),
    UpdateStatus: _list("StartedAt CompletedAt"),
}
_UNITS_NS: Final[Mapping[type[Struct], int]] = {Credential: SECOND_NS}


def map_times(
    value: Any,
    convert: Callable[[TimeKind, int], int],
    kind: TimeKind | None = None,
    unit_ns: int = 1,
) -> Any:
    """Return a copy of a stored value in which each event and deadline is converted, in ns."""
    match value:
        case Struct():
            unit_ns = _UNITS_NS.get(type(value), 1)
            changes = {
                name: map_times(getattr(value, name), convert, field_kind, unit_ns)
                for name, field_kind in _find_fields(type(value)).items()
            }
            return structs.replace(value, **changes)
        case list() | tuple():
            return type(value)(map_times(item, convert, kind) for item in value)
        case dict():
            return {key: map_times(item, convert, kind) for key, item in value.items()}
        case int() if kind:
            return convert(kind, value * unit_ns) // unit_ns
        case str() if kind:
            new_ns = convert(kind, old_ns := from_api_time(value))
            return value if new_ns == old_ns else to_api_time(new_ns)
    return value


@cache
def _find_fields(struct: Any) -> dict[str, TimeKind | None]:
    """Return the fields that are events or deadlines, and those that contain some."""
    own = {
        n: kind for n, kind in STORED_TIMES.get(struct, {}).items() if kind is not TimeKind.FIXED
    }
    return {
        **{field.name: None for field in structs.fields(struct) if _has_times(field.type)},
        **own,
    }


def _has_times(annotation: Any) -> bool:
    if isinstance(annotation, type) and issubclass(annotation, Struct):
        return bool(_find_fields(annotation))
    return any(map(_has_times, get_args(annotation)))
