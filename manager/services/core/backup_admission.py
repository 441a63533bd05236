"""Reject backup labels that cannot work, and warn of backups that would miss or damage data."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Final

from msgspec.structs import replace

from manager.orchestrator.claims.core.consumers import State, VolumeConsumer
from manager.orchestrator.claims.core.mounts import DataKind, list_data_mounts
from manager.orchestrator.core.cron_schedule import parse_cron, parse_zone
from manager.services.core.backup_mounts import (
    LabelledMount,
    is_data_volume,
    iter_labelled_mounts,
    list_volume_names,
)
from manager.services.core.backup_settings import (
    BackupSettings,
    build_settings,
    explain_foreign_repository,
    group_by_volume,
    select_own_mounts,
)
from manager.services.core.databases import explain_recipe_stop
from manager.state.queries.databases import find_service_database
from manager.state.queries.mounts import list_mounts
from manager.state.queries.replication import is_replication_group
from manager.trust.core.checks import get_image
from skep.api.cluster_errors import InvalidSpec
from skep.api.databases import is_database
from skep.api.labels.backups import (
    COMMAND_LABELS,
    get_mount_backup_labels,
    list_backup_labels,
    select_backup_labels,
)
from skep.api.labels.registry import list_labels
from skep.api.labels.row import Labels
from skep.api.labels.table.backups import (
    BACKUP_AFTER,
    BACKUP_BEFORE,
    BACKUP_DUMP,
    BACKUP_LOAD,
    BACKUP_REPOSITORY,
    BACKUP_SCHEDULE,
    BACKUP_STOP,
    BACKUP_TIMEZONE,
    BACKUPS,
)
from skep.api.labels.table.databases import DATABASE
from skep.api.labels.volume_use import is_member_state
from skep.api.mount_targets import clean_target
from skep.api.recipes.declared import find_database
from skep.api.types.containers import Mount
from skep.api.types.services import ServiceSpec

LIVE_COPY_WARNING: Final = (
    "a copy of a running database's files may be unusable: add the labels "
    f"{BACKUP_DUMP} and {BACKUP_LOAD}, or {BACKUP_STOP}=true, or declare it with {DATABASE}"
)


def check_backup_values(labels: Labels) -> None:
    """Validate the backup labels of a service, a mount or the swarm. Errors: InvalidSpec."""
    for label in list_labels(BACKUPS):
        if label.is_set(labels):
            value = label.parse_text(label.normalize(labels[label.name]))
            if label.type.kind == "cron" and value:
                parse_cron(label.name, value)
            elif label is BACKUP_TIMEZONE:
                parse_zone(label.name, value)


def check_backup_labels(spec: ServiceSpec) -> list[str]:
    """Validate the backup labels of a service by itself; return warnings. Errors: InvalidSpec."""
    mounts = list_mounts(spec.TaskTemplate)
    service_labels = select_backup_labels(spec.Labels)
    check_backup_values(service_labels)
    for mount in mounts:
        labels = get_mount_backup_labels(mount)
        try:
            check_backup_values(labels)
        except InvalidSpec as error:
            raise InvalidSpec(f"the volume at {mount.Target}: {error.reason}") from None
        applied = service_labels | labels if is_data_volume(mount) else labels
        _check_member_volume(spec, mount, applied)
        if _asks_for_backups(applied) and not list_volume_names(spec, mount):
            raise InvalidSpec(
                f"the volume at {mount.Target} cannot be backed up, because each task or node has "
                "another one: give it a fixed name, or put the backup labels on the other volumes"
            )
    if not _asks_for_backups(service_labels):
        return []
    volumes = [mount.Target for mount in mounts if is_data_volume(mount)]
    if BACKUP_DUMP.is_set(service_labels) and len(volumes) > 1:
        raise BACKUP_DUMP.error(
            f"a dump covers only one volume, but the service writes to {', '.join(volumes)}: put "
            f"this label and {BACKUP_LOAD} on the volume that they are for"
        )
    warnings = [
        f"the folder {mount.source} is not backed up: backups cover only volumes"
        for mount in list_data_mounts(spec, 1)
        if mount.kind is DataKind.BIND and mount.is_written
    ]
    if not volumes:
        warnings.append(
            "the service has backup labels, but writes to no volume; a volume of its image is "
            "backed up only if `skep volume homes` lists it"
        )
    return warnings


def _check_member_volume(spec: ServiceSpec, mount: Mount, labels: Labels) -> None:
    if is_member_state(mount) and _asks_for_backups(labels):
        raise InvalidSpec(
            f"the volume at {mount.Target} has a member's state, which no restore can use: remove "
            "its backup labels"
        )
    if is_replication_group(spec) and BACKUP_STOP.read(labels):
        raise BACKUP_STOP.error(
            "each backup would stop the primary of the replication group: remove this label, and "
            "use a dump or hooks"
        )


def _asks_for_backups(labels: Labels) -> bool:
    """Return whether there are backup labels, other than one that only turns the schedule off."""
    schedule = BACKUP_SCHEDULE.normalize(labels.get(BACKUP_SCHEDULE.name, "off"))
    return bool(labels.keys() - {BACKUP_SCHEDULE.name} or BACKUP_SCHEDULE.parse_text(schedule))


def review_service_backups(
    state: State, old: ServiceSpec | None, new: ServiceSpec, new_owner: str = ""
) -> list[str]:
    """Check a stored service's backup labels against the cluster; return warnings.

    new_owner:  the stack that admission gives a new service at the end of the transaction.
    Errors:  InvalidSpec, if the labels are new or have changed.
    """
    if not list_backup_labels(new) or (old and list_backup_labels(old) == list_backup_labels(new)):
        return []
    # `docker stack deploy` writes one service at a time, so a stack's may disagree for a moment.
    errors, warnings = review_backups(state, {new.Name}, is_stack_complete=False, owner=new_owner)
    if errors:
        raise InvalidSpec(errors[0])
    return warnings


def review_backups(
    state: State,
    service_names: Collection[str],
    removed_names: Collection[str] = (),
    *,
    is_stack_complete: bool = True,
    owner: str = "",
) -> tuple[list[str], list[str]]:
    """Return the errors and the warnings about the backups of these stored services' volumes.

    owner:  the stack of these services, if it is not stored yet.
    """
    state, errors, warnings = state.unfiltered, list[str](), list[str]()
    labelled = (
        replace(mount, owner=owner) if owner and mount.spec.Name in service_names else mount
        for mount in iter_labelled_mounts(state, dict.fromkeys(removed_names))
    )
    reviewed: dict[str, BackupSettings] = {}
    for volume_id, all_mounts in group_by_volume(state, labelled).items():
        volume, mounts = volume_id.name, select_own_mounts(state, volume_id, all_mounts)
        if not any(mount.spec.Name in service_names for mount in mounts):
            if any(mount.spec.Name in service_names for mount in all_mounts):
                warnings.append(f"volume {volume}: only labels of its own scope set its backups")
            continue
        settings = reviewed[volume] = build_settings(state, volume_id, mounts)
        is_one_stack = bool(mounts[0].owner) and len({mount.owner for mount in mounts}) == 1
        conflicts = errors if is_stack_complete or not is_one_stack else warnings
        conflicts += [f"volume {volume}: {text}" for text in _iter_conflicts(mounts)]
        errors += [f"volume {volume}: {t}" for t in _iter_errors(state, settings, mounts[0].spec)]
        warnings += [f"volume {volume}: {text}" for text in _iter_warnings(settings, mounts)]
        if reason := explain_foreign_repository(state, settings.owner, settings.repository):
            warnings.append(f"volume {volume}: its backups will fail: {reason}")
    for service in filter(None, (state.services.find(name=name) for name in sorted(service_names))):
        warnings += _iter_split_sets(service.spec, reviewed)
    return errors, warnings


def _iter_conflicts(mounts: Sequence[LabelledMount]) -> Iterator[str]:
    for label in list_labels(BACKUPS):
        values = [(m.spec.Name, m.mount_labels.get(label.name)) for m in mounts]
        if all(text is None for _, text in values):
            values = [(m.spec.Name, m.service_labels.get(label.name)) for m in mounts]
        set_values = [(name, text) for name, text in values if text is not None]
        for name, text in set_values[1:]:
            if not label.has_same_meaning(set_values[0][1], text):
                yield (
                    f"the services {set_values[0][0]} and {name} give the label {label} different "
                    "values: keep only one"
                )
                break


def _iter_errors(state: State, settings: BackupSettings, spec: ServiceSpec) -> Iterator[str]:
    if not settings.repository and (settings.schedule or settings.is_on_deploy):
        yield (
            f"its backups need a repository: add the label {BACKUP_REPOSITORY}, or set the "
            f"swarm's with `skep cluster label {BACKUP_REPOSITORY}=SECRET`"
        )
    if settings.dump and not settings.load:
        yield f"the label {BACKUP_DUMP} needs {BACKUP_LOAD}, the command that restores the dump"
    if settings.stops and settings.has_commands:
        yield (
            f"the label {BACKUP_STOP} leaves no task in which {BACKUP_DUMP}, {BACKUP_BEFORE} or "
            f"{BACKUP_AFTER} could run: remove it, or remove the commands"
        )
    is_declared_group = is_replication_group(spec) and find_service_database(state, spec)
    if is_declared_group and settings.stops and (settings.schedule or settings.is_on_deploy):
        yield explain_group_stop(state, spec)


def explain_group_stop(state: State, spec: ServiceSpec) -> str:
    """Return the refusal of a backup that would stop a replication group, with its cause."""
    if (database := find_service_database(state, spec)) is None:
        return (
            f"{spec.Name} is a replication group, which cannot be stopped for a backup: use a "
            f"dump or hooks instead of {BACKUP_STOP}"
        )
    return (
        "a replication group cannot be stopped for a backup, and the recipe cannot dump "
        f"{spec.Name}, since {explain_recipe_stop(database)}: change that, or add the labels "
        f"{BACKUP_DUMP} and {BACKUP_LOAD}"
    )


def _iter_warnings(settings: BackupSettings, mounts: Sequence[LabelledMount]) -> Iterator[str]:
    if (
        settings.copies_live_files
        and (settings.schedule or settings.is_on_deploy)
        and any(
            mount.is_written and _is_database_path(mount.spec, mount.target) for mount in mounts
        )
        and not _is_beside_commands(mounts[0])
    ):
        yield LIVE_COPY_WARNING
    if settings.has_commands and mounts[0].is_job:
        yield f"its backup commands need a running task, but {settings.service_name} is a job"
    rivals = [m for m in mounts if m.priority == mounts[0].priority]
    digests = {get_image(mount.spec).rpartition("@")[2] for mount in rivals}
    if settings.has_commands and len(digests) > 1:
        yield (
            f"its backup commands run in {settings.service_name}: to choose another service, put "
            "them into the labels of that service"
        )


def _is_beside_commands(mount: LabelledMount) -> bool:
    """Return whether a volume is an image's, and commands back up the service's own data."""
    sources = [
        mount.spec.Labels,
        *map(get_mount_backup_labels, list_mounts(mount.spec.TaskTemplate)),
    ]
    return not mount.target and any(label.is_set(s) for s in sources for label in COMMAND_LABELS)


def _iter_split_sets(spec: ServiceSpec, settings: Mapping[str, BackupSettings]) -> Iterator[str]:
    """Warn if a service stops for the backup of only some of the volumes that it writes to."""
    mounts = filter(is_data_volume, list_mounts(spec.TaskTemplate))
    names = [name for mount in mounts for _, name in list_volume_names(spec, mount)[:1]]
    stopped = next((s for s in map(settings.get, names) if s and s.stops and s.is_labelled), None)
    for name in names:
        if stopped and not (name in settings and settings[name].is_backed_up_with(stopped)):
            yield (
                f"volume {name}: it is not backed up together with {stopped.volume}: if "
                f"{spec.Name} needs them to be consistent, give them the same schedule and "
                "repository"
            )


def _is_database_path(spec: ServiceSpec, target: str) -> bool:
    database = find_database(spec.TaskTemplate, spec.Labels)
    if database is not None:
        return any(clean_target(m.Target) == clean_target(target) for m in database.list_mounts())
    return is_database(get_image(spec), target, spec.Labels)


def is_database_of(slot: VolumeConsumer, volume: str) -> bool:
    """Return whether a slot writes to a volume, and keeps a database there."""
    return any(
        mount.source == volume and mount.is_written and _is_database_path(slot.spec, mount.target)
        for mount in slot.mounts
    )
