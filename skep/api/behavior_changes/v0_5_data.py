"""The changes of behaviour in 0.5.0 that concern volumes, their writers and their backups."""

from __future__ import annotations

from functools import partial
from typing import Final

from skep.api.behavior_changes.change import BehaviorChange
from skep.api.behavior_changes.stored import no_object, services
from skep.api.behavior_changes.v0_5_data_predicates import (
    backed_up_services,
    copies_live_files,
    has_automatic_backups,
    has_backup_labels_without_home,
    has_database_mount,
    has_guarded_data,
    has_load,
    has_several_volumes,
    has_stop_backups,
    has_volume_without_home,
    list_second_servers,
    may_load_differently,
    may_skip_image_volumes,
)
from skep.api.compatibility import CompatibilityLevel

_gated: Final = partial(BehaviorChange, level=CompatibilityLevel.V0_5)
# A stored stack keeps its defaults, whatever the release and the level.
_stack_default: Final = partial(_gated, per_stack=True, affects=no_object)
_corrected: Final = partial(_gated, is_gated=False)

VOLUME_SETS: Final = _gated(
    "a backup or a restore of one of a service's volumes",
    "takes that volume alone",
    "takes the service's set of volumes",
    affects=backed_up_services(has_several_volumes),
)
PRIVATE_DATA: Final = _stack_default(
    "a volume or folder with a home, unless it is shared",
    "accepts other stacks as writers, and `skep run` with its only writer's command",
    "refuses both, also in a parent or child folder",
)
SECOND_DATABASE_SERVERS: Final = _gated(
    "a second server on a database's volume or folder with a home",
    "starts, at most with a warning",
    "is refused or waits; if it already runs, it is an error of `skep status`",
    affects=list_second_servers,
)
RESTARTED_TASK_CONTAINERS: Final = _corrected(
    "the container of a task with a database or other guarded data",
    "runs beside the task's replacement after `docker restart` or `docker start`",
    "keeps its task through `docker restart`, and does not start beside the replacement",
    affects=services(has_guarded_data),
)
ENDED_TASK_CONTAINERS: Final = _gated(
    "the container of an ended task with a database or other guarded data",
    "starts with `docker start` or `docker restart`",
    "does not start",
    affects=services(has_guarded_data),
)
DATABASE_MOUNTS: Final = _corrected(
    "a database's volume in a backup or restore",
    "is any volume of a known image",
    "includes Redis and Valkey, but no volume of settings, sockets, logs or dumps",
    affects=backed_up_services(has_database_mount, copies_live_files),
)
BACKED_UP_VOLUMES_OF_ABSENT_DAEMONS: Final = _corrected(
    "a task with backup labels but no home, while its node answers without a daemon",
    "is replaced on another node, with an empty volume",
    "stays until the node reconnects, stops answering or is drained",
    affects=services(has_backup_labels_without_home),
)
VOLUMES_OF_ABSENT_DAEMONS: Final = _gated(
    "a task that writes to a named volume without a home, while its node answers without a daemon",
    "is replaced on another node, with an empty volume, unless it has backup labels",
    "stays until the node reconnects, stops answering or is drained",
    affects=services(has_volume_without_home),
)
DRAINS_AFTER_MOVES: Final = _gated(
    "`skep node drain --move-data` or `skep node rm`, if it is interrupted during the moves",
    "never drains the node",
    "drains the node once the moves have completed",
    affects=no_object,
)
ERRORS_OF_PLANNED_STOPS: Final = _corrected(
    "a stop for a move, a backup or a restore",
    "can cause the error `error-rate` at once",
    "causes it only if requests fail for 30 seconds",
    affects=no_object,
)
IMAGE_VOLUME_BACKUPS: Final = _gated(
    "a volume that an image declares, beside one with a dump or with its own backup labels",
    "has no backup, and keeps `skep node recover` from starting its service",
    "is backed up as files",
    affects=backed_up_services(may_skip_image_volumes),
)
RESTORE_ROLLBACKS: Final = _gated(
    "a restore on whose data a working service fails",
    "fails, and leaves the service on that data",
    "fails, and brings the old data back, unless it has `--no-rollback`",
    affects=backed_up_services(),
)
RESTORES_BESIDE_OLD_TASKS: Final = _corrected(
    "a restore to another node, if the old node's daemon fails before it has stopped the tasks",
    "starts the services a second time",
    "fails, and leaves them on their old data",
    affects=no_object,
)
UNPROVEN_REPLACEMENTS: Final = _gated(
    "`skep volume prune`, while a service of the volume has no healthy task",
    "deletes the volume's kept copies",
    "spares them, unless it has `--force`",
    affects=no_object,
)
RECOVERIES_AFTER_RESTORES: Final = _corrected(
    "`skep node recover`, for a volume without a backup since its restore from a snapshot",
    "takes the newest backup of the replaced data",
    "takes the restored snapshot",
    affects=no_object,
)
OUTDATED_BACKUPS: Final = _gated(
    "`skep node recover`, if all backups are of data that was since replaced, deleted or released",
    "takes the newest, at most with a warning",
    "needs `--from-backups`",
    affects=backed_up_services(),
)
STOPPED_VOLUME_SETS: Final = _corrected(
    "a service with several volumes and `skep.backup.stop`",
    "stops for each volume's backup",
    "stops once for the volumes that are due, or named, together",
    affects=backed_up_services(has_several_volumes, has_stop_backups),
)
HOME_ADVICE: Final = _corrected(
    "the advice in messages about a volume's home",
    "names the commands of `skep claim`",
    "mostly names their forms under `skep volume`; both work",
    affects=no_object,
)
TRIAL_RESTORES: Final = _gated(
    "a volume with scheduled backups",
    "gets trial restores only with the label `skep.backup.trial`",
    "gets one after its first backup and each week; `skep volume ls` has the column `PROVEN`",
    affects=services(has_automatic_backups),
)
DOUBTFUL_SNAPSHOTS: Final = _gated(
    "a restore with `--replace` or a recovery, from a snapshot that has shrunk or failed a restore",
    "takes it, at most with a warning",
    "needs `--snapshot` or `--from-backups`",
    affects=backed_up_services(),
)
RESTORES_GO_FIRST: Final = _gated(
    "a restore or a recovery of a volume whose backup is running",
    "is refused",
    "cancels the backup, unless that has stopped the tasks or belongs to a deploy",
    affects=no_object,
)
DISCARDED_VOLUMES: Final = _corrected(
    "the backups of a lost volume, after the release of its home",
    "count for the new, empty volume",
    "do not count for it in listings and metrics",
    affects=no_object,
)
SHRUNKEN_BACKUPS: Final = _corrected(
    "a backup with less than a quarter of the size of the one before",
    "counts like any other",
    "gets a warning, and displaces no earlier snapshot",
    affects=no_object,
)
DOUBTFUL_BACKUP_FINDINGS: Final = _gated(
    "a backup that has shrunk to under a quarter, or makes no progress for ten minutes",
    "passes `skep status --strict`",
    "is a warning of `skep status`",
    affects=backed_up_services(),
)
PARTIAL_LISTINGS: Final = _corrected(
    "a repository with an unreadable snapshot",
    "is listed and pruned as if that snapshot did not exist",
    "fails listings and prunes",
    affects=no_object,
)
PARTIAL_RESTORES: Final = _gated(
    "a restore or a recovery from a repository with an unreadable snapshot",
    "takes the newest readable snapshot, at most with a warning",
    "fails, unless it names a snapshot",
    affects=no_object,
)
LISTINGS_OF_OLD_NODES: Final = _gated(
    "a repository that only nodes of 0.4.0 can open",
    "is pruned, and restored from",
    "is not pruned, and needs `--snapshot` for any but the last good backup",
    affects=no_object,
)
REFUSED_DELETIONS: Final = _corrected(
    "a prune whose storage refuses to delete files",
    "may succeed",
    "fails",
    affects=no_object,
)
DISK_RESERVE: Final = _gated(
    "a move, a restore or a backup of the cluster on a nearly full disk",
    "can fill the disk",
    "fails at a reserve of 1 %, between 64 and 512 MiB",
    affects=no_object,
)
CONTAINERS_BEFORE_STOPS: Final = _corrected(
    "a container outside the swarm with the volume of a move, a restore or a stop backup",
    "fails the operation after the service has stopped",
    "fails it before the stop; a backup ignores a reader",
    affects=no_object,
)
CONFIRMED_HANDOVERS: Final = _gated(
    "`skep access apply` at a terminal, if a scope gets volumes or snapshots",
    "applies the policy",
    "asks first, unless it has `--yes`",
    affects=no_object,
)
SCOPE_IDENTITIES: Final = _corrected(
    "a scope that gets another scope's stack, or the name of a removed scope",
    "can read the earlier snapshots, audit records and events",
    "reads only its own; `skep volume hand-over` gives it snapshots",
    affects=no_object,
)
NAMESAKE_BACKUPS: Final = _corrected(
    "a volume with the name of another scope's older volume",
    "gets no scheduled backup, and none before a deploy",
    "is backed up as its labels say",
    affects=no_object,
)
LOADS_WITHOUT_EFFECT: Final = _corrected(
    "a load command that leaves its volume unchanged",
    "may count as a successful restore",
    "fails the restore",
    affects=services(has_load),
)
LOADS_ELSEWHERE: Final = _gated(
    "a load command that also writes to a volume below its own",
    "succeeds, at most with a warning that these files are discarded",
    "fails the restore",
    affects=services(has_load),
)
LOAD_ARGUMENTS: Final = _corrected(
    "a load command",
    "gets no arguments, and one volume",
    "gets the service's arguments, and all restored volumes with the same dump and load",
    affects=services(may_load_differently),
)
BACKUP_TURNS: Final = _corrected(
    "a dump that hangs",
    "can hold up other scopes' backups and restores",
    "lets them pass",
    affects=no_object,
)
