"""Check the settings of backups, and name the backups and standby copies that a change ends."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Any

from manager.services.core.backup_admission import review_backups
from manager.services.core.backup_mounts import list_labelled_mounts
from manager.services.core.backup_settings import BackupSettings, list_backup_settings, merge_labels
from manager.services.core.standby_admission import review_standby_copies
from manager.stacks.checks.comparison import Comparison
from manager.stacks.core.remarks import Remark
from manager.state.core.transaction import Transaction
from manager.state.queries.mounts import list_mounts
from manager.state.queries.volume_ids import VolumeID, is_same_volume
from skep.api.labels.row import Label
from skep.api.labels.standby_copies import get_standby_labels
from skep.api.labels.table.backups import (
    BACKUP_DUMP,
    BACKUP_ON_DEPLOY,
    BACKUP_SCHEDULE,
    BACKUP_STOP,
)
from skep.api.labels.table.standby_copies import STANDBY_INTERVAL, STANDBY_TAKEOVER
from skep.api.recipes.declared import find_database
from skep.api.types.deploys.hazards import HazardKind
from skep.api.types.services import ServiceSpec


def check_settings(comparison: Comparison) -> Iterator[Remark]:
    """Review the backups and standby copies of the volumes that the file's services mount."""
    for review in (review_backups, review_standby_copies):
        errors, warnings = review(comparison.tx, comparison.declared_names, comparison.pruned_names)
        yield from (Remark.error("", text) for text in errors)
        yield from (Remark.warning("", text) for text in warnings)


def check_dumps(comparison: Comparison) -> Iterator[Remark]:
    """Warn of the dumps that only the cluster's level keeps from becoming a stop."""
    for spec in filter(None, map(comparison.after.get, comparison.declared_names)):
        database = find_database(spec.TaskTemplate, spec.Labels, comparison.find_image(spec))
        if database is None or not (reason := database.explain_no_dump()):
            continue
        for mount in list_labelled_mounts(comparison.tx, spec, comparison.stack, database.image):
            dump = mount.recipe_labels.get(BACKUP_DUMP.name)
            if (
                dump
                and mount.has_own_labels
                and dump == merge_labels([mount]).get(BACKUP_DUMP.name)
            ):
                text = f"its dumps may not load, since {reason}: set {BACKUP_STOP}=true"
                yield Remark.warning(f"service {spec.Name}", text)
                break


def check_deployed_schedules(comparison: Comparison) -> Iterator[Remark]:
    """Block a deploy that ends a schedule. A volume that is unmounted has its own hazard."""
    before, after = (
        {m.Source or "" for spec in specs.values() for m in list_mounts(spec.TaskTemplate)}
        for specs in (comparison.before, comparison.after)
    )
    old = comparison.old_backups
    blocking = {volume for volume, _ in old} - (before - after)
    return iter_backup_hazards(comparison.tx, old, comparison.pruned_names, blocking)


def check_restored_schedules(comparison: Comparison) -> Iterator[Remark]:
    """Name the backups that a rollback ends."""
    return iter_backup_hazards(comparison.tx, comparison.old_backups, comparison.pruned_names)


def check_standby_copies(comparison: Comparison) -> Iterator[Remark]:
    """Name the volumes that lose their standby copy or their takeover."""
    return iter_standby_hazards(comparison.before.values(), comparison.after.values())


def iter_backup_hazards(
    tx: Transaction,
    before: Mapping[VolumeID, BackupSettings],
    removed_names: Iterable[str] = (),
    blocking_volumes: Collection[str] = (),
) -> Iterator[Remark]:
    """Yield a hazard for each volume that loses its schedule, or else its backups before deploys.

    before:         the result of `list_backup_settings` before the services were written.
    removed_names:  the services that are still stored, but will be removed.
    blocking_volumes:  the volumes for which a lost schedule blocks.
    """
    after = list_backup_settings(tx, dict.fromkeys(removed_names)) if before else {}
    for (volume, owner), old in sorted(before.items()):
        same = (
            s
            for s in after.values()
            if s.volume == volume and is_same_volume(tx, volume, owner, s.owner)
        )
        new = after.get(old.volume_id) or next(same, BackupSettings(volume=volume))
        if old.schedule is not None and new.schedule is None:
            message, label = "its scheduled backups end", BACKUP_SCHEDULE.name
        elif old.is_on_deploy and not new.is_on_deploy:
            message, label = "its backups before deploys end", BACKUP_ON_DEPLOY.name
        else:
            continue
        hazard = Remark.hazard(
            HazardKind.DATA,
            f"volume {volume}",
            message,
            f"if that is not intended, deploy with {label} and its other backup labels",
        )
        # Users switch the backup before deploys off to get past one that fails.
        is_blocking = label == BACKUP_SCHEDULE.name and volume in blocking_volumes
        yield hazard.as_blocking(label) if is_blocking else hazard


def iter_standby_hazards(
    before: Collection[ServiceSpec], after: Collection[ServiceSpec]
) -> Iterator[Remark]:
    """Yield a hazard for each lost copy or takeover. None blocks: the home keeps the data."""
    copies, takeovers = (
        _list_labelled(before, label) - _list_labelled(after, label)
        for label in (STANDBY_INTERVAL, STANDBY_TAKEOVER)
    )
    for volume in sorted(copies | takeovers):
        if volume in copies:
            effect, name = "is deleted", STANDBY_INTERVAL.name
        else:
            effect, name = "no longer takes over from a lost node", STANDBY_TAKEOVER.name
        yield Remark.hazard(
            HazardKind.DATA,
            f"volume {volume}",
            f"its standby copy {effect}",
            f"if that is not intended, deploy with {name}",
        )


def _list_labelled(specs: Collection[ServiceSpec], label: Label[Any]) -> set[str]:
    mounts = (mount for spec in specs for mount in list_mounts(spec.TaskTemplate))
    return {m.Source for m in mounts if m.Source and label.read(get_standby_labels(m))}
