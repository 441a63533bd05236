"""Reject standby labels that cannot work, or that could start a database on unusable files."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence

from msgspec.structs import replace

from manager.orchestrator.claims.core.consumers import (
    State,
    VolumeConsumer,
    build_consumer,
    find_mount_claims,
    get_service_consumer,
    list_colocation_group,
)
from manager.orchestrator.claims.core.labels import is_stateful
from manager.orchestrator.claims.core.mounts import DataKind, to_data_mount
from manager.services.core.backup_admission import is_database_of
from manager.services.core.backup_settings import BackupSettings, find_backup_settings
from manager.state.queries.databases import find_service_database
from manager.state.queries.mounts import list_mounts
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.replication import has_role_probe
from skep.api.labels.row import Labels
from skep.api.labels.standby_copies import get_standby_labels, map_standby_labels
from skep.api.labels.table.backups import BACKUP_DUMP, BACKUP_LOAD
from skep.api.labels.table.databases import DATABASE
from skep.api.labels.table.services import VOLUME_USE
from skep.api.labels.table.standby_copies import STANDBY_INTERVAL, STANDBY_TAKEOVER
from skep.api.types.containers import Mount
from skep.api.types.services import ServiceSpec


def check_standby_labels(spec: ServiceSpec) -> None:
    """Validate the standby labels of a service by itself. Errors: InvalidSpec."""
    for mount in filter(get_standby_labels, list_mounts(spec.TaskTemplate)):
        try:
            _check_mount(spec, mount)
        except InvalidSpec as error:
            raise InvalidSpec(f"the volume at {mount.Target}: {error.reason}") from None


def _check_mount(spec: ServiceSpec, mount: Mount) -> None:
    labels, data = get_standby_labels(mount), to_data_mount(spec, 1, mount)
    interval_ns, takes_over = STANDBY_INTERVAL.parse(labels), STANDBY_TAKEOVER.parse(labels)
    driver = mount.VolumeOptions and mount.VolumeOptions.DriverConfig
    if takes_over and not interval_ns:
        raise STANDBY_TAKEOVER.error(f"it needs a standby copy: add {STANDBY_INTERVAL}=10s")
    if not interval_ns:
        return
    if driver and ((driver.Name or "local") != "local" or driver.Options):
        raise STANDBY_INTERVAL.error("only a local volume without options can be copied")
    if data is None or build_consumer(spec, "", has_auto_claims=True) is None:
        raise STANDBY_INTERVAL.error(
            "only a volume with a home can be copied, and not a cache or a volume of each node or "
            "task: remove the label"
        )
    if takes_over and not data.is_shared:
        raise STANDBY_TAKEOVER.error(
            "the old node may keep writing, so a takeover is safe only for independent files, "
            f"such as uploads: add {VOLUME_USE}=shared, or remove this label and use "
            "`skep node recover`"
        )


def iter_standby_labels(slot: VolumeConsumer) -> Iterator[tuple[str, Labels]]:
    """Yield the volumes for which a slot asks for a standby copy, each with its labels."""
    for mount in list_mounts(slot.spec.TaskTemplate):
        labels = get_standby_labels(mount)
        if STANDBY_INTERVAL.read(labels) and (data := to_data_mount(slot.spec, slot.slot, mount)):
            yield data.source, labels


def needs_one_moment(
    state: State, slots: Sequence[VolumeConsumer], volume: str, owner: str
) -> bool:
    """Return whether a volume holds a database, or its backups need a consistent state."""
    is_database = any(is_database_of(slot, volume) for slot in slots)
    if is_database or not _is_shared(slots, volume):
        return is_database or not find_backup_settings(state, volume, owner).copies_live_files
    return bool(find_backup_settings(state, volume, owner).dump)


def explain_no_copy(state: State, slots: Sequence[VolumeConsumer], volume: str, owner: str) -> str:
    """Return why a volume cannot have a standby copy, with the remedy; "" if it can."""
    for slot in slots:
        if has_role_probe(slot.spec.Labels) and any(m.source == volume for m in slot.mounts):
            return f"{slot.name} replicates it already: remove the label {STANDBY_INTERVAL}"
    settings = find_backup_settings(state, volume, owner)
    if needs_one_moment(state, slots, volume, owner) and not (settings.dump and settings.load):
        return (
            "it holds a database, or its backups use a stop or hooks, so a copy of its live files "
            f"would be inconsistent: {advise_dump(state, settings)}; or remove the label "
            f"{STANDBY_INTERVAL}"
        )
    return ""


def advise_dump(state: State, settings: BackupSettings) -> str:
    """Return what a volume without a dump needs to get one."""
    service = state.services.find(name=settings.service_name)
    database = find_service_database(state, service.spec) if service else None
    if database and (reason := database.explain_no_dump()):
        return (
            f"the recipe of {settings.service_name} makes no dump, since {reason}. Correct that, "
            f"or set {BACKUP_DUMP} and {BACKUP_LOAD}"
        )
    return (
        f"back it up with a dump instead of a stop, either with {DATABASE} or with {BACKUP_DUMP} "
        f"and {BACKUP_LOAD}"
    )


def explain_no_takeover(state: State, slots: Sequence[VolumeConsumer]) -> str:
    """Return why services that share data cannot have a takeover; "" if they can."""
    opted = list_takeover_volumes(slots)
    for slot in slots:
        for mount in slot.mounts:
            name = mount.source
            if not (mount.is_written or find_mount_claims(state, slot, mount)):
                continue
            if mount.kind is DataKind.BIND:
                return f"{slot.name} also needs the folder {name}: use a volume instead"
            if needs_one_moment(state, slots, name, slot.stack):
                return (
                    f"{slot.name} needs {name}, and only `skep node recover` may discard a "
                    f"database's last writes: remove the label {STANDBY_TAKEOVER}"
                )
            if name not in opted or not _is_shared(slots, name):
                return (
                    f"{slot.name} also needs {name}: give that volume the same labels, or "
                    f"{VOLUME_USE}=cache"
                )
    return ""


def list_takeover_volumes(slots: Sequence[VolumeConsumer]) -> list[str]:
    """Return the volumes for which one of these slots asks for a takeover."""
    labelled = (pair for slot in slots for pair in iter_standby_labels(slot))
    return sorted({name for name, labels in labelled if STANDBY_TAKEOVER.read(labels)})


def review_standby_copies(
    state: State, service_names: Collection[str], removed_names: Collection[str] = ()
) -> tuple[list[str], list[str]]:
    """Return the errors and the warnings about the standby copies of a stack's stored services."""
    errors, warnings = list[str](), list[str]()
    for slot, slots in _iter_groups(state.unfiltered, service_names, removed_names):
        errors += [*_iter_errors(state, slot, slots)] or _iter_takeover_errors(state, slots)
        warnings += _iter_warnings(state, slot, slots)
    return [*dict.fromkeys(errors)], [*dict.fromkeys(warnings)]


def review_service_copies(state: State, old: ServiceSpec | None, new: ServiceSpec) -> list[str]:
    """Check the standby copies of one stored service, and return warnings. Errors: InvalidSpec."""
    warnings = list[str]()
    has_new_labels = old is None or map_standby_labels(old) != map_standby_labels(new)
    for slot, slots in _iter_groups(state.unfiltered, [new.Name], ()):
        errors = [*_iter_errors(state, slot, slots)]
        if errors and has_new_labels:
            raise InvalidSpec(errors[0])
        # `docker stack deploy` writes one service at a time, so the others may be about to change.
        warnings += errors or _iter_takeover_errors(state, slots)
        warnings += _iter_warnings(state, slot, slots) if has_new_labels else ()
    return warnings


def _iter_groups(
    state: State, names: Collection[str], removed_names: Collection[str]
) -> Iterator[tuple[VolumeConsumer, list[VolumeConsumer]]]:
    """Yield the first slot of each labelled service, with the slots that share its data."""
    for service in sorted(state.services.by(standby="labelled"), key=lambda s: s.spec.Name):
        if service.spec.Name in names and (consumer := get_service_consumer(state, service)):
            # A stack's defaults are not stored before its first deploy.
            sharer = replace(consumer, has_auto_claims=True)
            group = list_colocation_group(state, sharer, dict.fromkeys(removed_names))
            yield consumer.in_slot(1), [member.in_slot(1) for member in group]


def _iter_errors(
    state: State, slot: VolumeConsumer, slots: Sequence[VolumeConsumer]
) -> Iterator[str]:
    for name, _ in iter_standby_labels(slot):
        if reason := explain_no_copy(state, slots, name, slot.stack):
            yield f"volume {name} cannot have a standby copy: {reason}"


def _iter_takeover_errors(state: State, slots: Sequence[VolumeConsumer]) -> Iterator[str]:
    if (names := list_takeover_volumes(slots)) and (reason := explain_no_takeover(state, slots)):
        yield f"volume {names[0]} cannot be taken over: {reason}"


def _iter_warnings(
    state: State, slot: VolumeConsumer, slots: Sequence[VolumeConsumer]
) -> Iterator[str]:
    for name, _ in iter_standby_labels(slot):
        if not (_is_shared(slots, name) or needs_one_moment(state, slots, name, slot.stack)):
            yield (
                f"volume {name}: its standby copy is made file by file, and may be inconsistent: "
                f"if it holds a database, declare that with {DATABASE}"
            )
        has_home = state.claims.count(source=name) or is_stateful(slot.spec)
        if not (has_home or slot.stack):
            yield f"volume {name}: its standby copy needs a home: run `skep volume adopt {name}`"


def _is_shared(slots: Sequence[VolumeConsumer], volume: str) -> bool:
    return any(m.is_shared for slot in slots for m in slot.mounts if m.source == volume)
