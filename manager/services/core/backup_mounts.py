"""List the mounts to which backup labels apply, with the volumes that images declare."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from msgspec import Struct

from manager.orchestrator.claims.core.consumers import State
from manager.services.core.databases import map_recipe_labels
from manager.state.objects.owners import get_owner
from manager.state.queries.compatibility import is_change_disabled
from manager.state.queries.databases import find_service_database
from manager.state.queries.mounts import SourceExpander, list_mounts
from manager.state.queries.replication import is_replication_group
from skep.api.anonymous_volumes import build_anonymous_volume_name
from skep.api.behavior_changes.v0_5_data import IMAGE_VOLUME_BACKUPS
from skep.api.databases import declares_database
from skep.api.labels.backups import (
    COMMAND_LABELS,
    get_mount_backup_labels,
    has_backup_settings,
    select_backup_labels,
)
from skep.api.labels.registry import LABELS
from skep.api.labels.row import Labels
from skep.api.labels.table.backups import (
    BACKUP_AFTER,
    BACKUP_BEFORE,
    BACKUP_DUMP,
    BACKUP_LOAD,
    BACKUP_SCHEDULE,
)
from skep.api.labels.volume_use import get_volume_use
from skep.api.types.containers import Mount
from skep.api.types.data.claims import VolumeUse
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.distribution.image_settings import ImageSettings
from skep.api.types.services import ServiceSpec

_MAX_SLOTS: Final = 1000


class LabelledMount(Struct, frozen=True, kw_only=True):
    """A service's mount of a volume, and the backup labels that it contributes.

    slot:    the replica that has this volume; 0 if all replicas share it.
    target:  "" for a volume that the image declares.
    """

    volume: str
    spec: ServiceSpec
    owner: str
    slot: int
    target: str
    is_written: bool
    mount_labels: Labels
    service_labels: Labels
    recipe_labels: Labels = {}

    @property
    def has_own_labels(self) -> bool:
        """Whether a user has written any of the labels."""
        return bool(self.mount_labels or self.service_labels)

    @property
    def is_job(self) -> bool:
        """Whether the service is a job."""
        return self.spec.Mode.ReplicatedJob is not None or self.spec.Mode.GlobalJob is not None

    @property
    def priority(self) -> tuple[bool, ...]:
        """Ranks the services that could run the volume's commands; the lowest runs them."""
        labels = {**self.service_labels, **self.mount_labels}
        has_commands = any(label.is_set(labels) for label in COMMAND_LABELS)
        return not has_commands, not self.recipe_labels, self.is_job, not self.is_written


def iter_labelled_mounts(
    state: State, planned: Mapping[str, ServiceSpec | None] | None = None
) -> Iterator[LabelledMount]:
    """Yield the mounts of all services to which backup labels apply."""
    planned = planned or {}
    for service in state.services.by(backup="labelled"):
        if service.spec.Name not in planned:
            yield from list_labelled_mounts(state, service.spec, get_owner(service))
    for name, spec in planned.items():
        if spec is not None and has_backup_settings(spec):
            owner = get_owner(state.services.find(name=name))
            yield from list_labelled_mounts(
                state, spec, owner or spec.Labels.get(NAMESPACE_LABEL, "")
            )


def iter_volume_mounts(state: State, volume: str) -> Iterator[LabelledMount]:
    """Yield the labelled mounts of the volumes with a name, without reading other services."""
    services = [*state.services.by(mount=volume), *state.services.by(backup="templated")]
    if parent := state.services.find(name=volume.rsplit(".", 2)[0]):  # of an anonymous volume
        services.append(parent)
    for _, service in sorted({s.id: s for s in services if not s.is_removed}.items()):
        mounts = list_labelled_mounts(state, service.spec, get_owner(service))
        yield from (mount for mount in mounts if mount.volume == volume)


def list_labelled_mounts(
    state: State, spec: ServiceSpec, owner: str, image: ImageSettings | None = None
) -> list[LabelledMount]:
    """Return the mounts of one service to which backup labels apply. A plan may give its image."""
    service_labels = _normalize(select_backup_labels(spec.Labels))
    image_volumes = [*_iter_image_volumes(state, spec)] if has_backup_settings(spec) else []
    database = find_service_database(state, spec, image)
    recipes = map_recipe_labels(spec, database, [volume for _, volume in image_volumes])
    mounts = [
        LabelledMount(
            volume=volume, spec=spec, owner=owner, slot=slot, target=mount.Target,
            is_written=not mount.ReadOnly,
            mount_labels=_normalize(get_mount_backup_labels(mount)),
            service_labels=service_labels if is_data_volume(mount) else {},
            recipe_labels=recipes.get(mount.Target, {}),
        )
        for mount in list_mounts(spec.TaskTemplate)
        if mount.Type == "volume"
        for slot, volume in list_volume_names(spec, mount)
    ]  # fmt: skip
    if (
        not is_change_disabled(state, IMAGE_VOLUME_BACKUPS)
        or declares_database(spec.Labels)
        or is_replication_group(spec)
    ):
        image_labels = _derive_image_labels(service_labels, mounts)
    else:
        image_labels = {} if _has_dump_of_mount(service_labels, mounts) else service_labels
    if image_labels or recipes:
        mounts += [
            LabelledMount(
                volume=volume, spec=spec, owner=owner, slot=slot, target="", is_written=True,
                mount_labels={}, service_labels=image_labels, recipe_labels=recipes.get("", {}),
            )
            for slot, volume in image_volumes
        ]  # fmt: skip
    if is_replication_group(spec):  # its data is backed up once, under the names of slot 1
        mounts = [mount for mount in mounts if mount.slot <= 1]
    return [mount for mount in mounts if mount.has_own_labels or mount.recipe_labels]


def _derive_image_labels(service_labels: Labels, mounts: Sequence[LabelledMount]) -> Labels:
    """Return the labels for the volumes that an image declares, which no file can label.

    They join the set of the service's first scheduled volume, unless the service has a schedule.
    A dump stands for a volume of the spec, so beside one they are copied as files.
    """
    written = [mount for mount in mounts if mount.is_written]
    labels = {**service_labels}
    if _has_dump_of_mount(labels, mounts):
        labels = _drop_commands(labels)
    sources = [mount.mount_labels for mount in written if mount.mount_labels]
    if sources and not BACKUP_SCHEDULE.is_set(labels):
        labels = _drop_commands(next(filter(BACKUP_SCHEDULE.read, sources), sources[0])) | labels
    # Without any label, they would not be in one set with a volume that has only commands.
    return labels or ({BACKUP_SCHEDULE.name: "off"} if sources or service_labels else {})


def _has_dump_of_mount(service_labels: Labels, mounts: Sequence[LabelledMount]) -> bool:
    return BACKUP_DUMP.is_set(service_labels) and any(mount.service_labels for mount in mounts)


def _drop_commands(labels: Labels) -> dict[str, str]:
    commands = {label.name for label in (BACKUP_DUMP, BACKUP_LOAD, BACKUP_BEFORE, BACKUP_AFTER)}
    return {key: text for key, text in labels.items() if key not in commands}


def is_data_volume(mount: Mount) -> bool:
    """Return whether a service's own backup labels apply to a mount."""
    is_disposable = get_volume_use(mount) in (VolumeUse.CACHE, VolumeUse.MEMBER)
    return mount.Type == "volume" and not mount.ReadOnly and not is_disposable


def list_volume_names(spec: ServiceSpec, mount: Mount) -> list[tuple[int, str]]:
    """Return (slot, name) for a mount's volumes; none if the name depends on the task or node."""
    if not mount.Source:
        return [(n, build_anonymous_volume_name(spec.Name, n, mount.Target)) for n in _slots(spec)]
    expander = SourceExpander(spec.Name, spec.Labels)
    slots = _slots(spec) if expander.is_per_slot(mount.Source) else [0]
    return [(slot, name) for slot in slots if (name := expander.expand(mount.Source, slot))]


def _iter_image_volumes(state: State, spec: ServiceSpec) -> Iterator[tuple[int, str]]:
    """Yield (slot, name) for the volumes that the image declares, which only claims record."""
    targets = [mount.Target for mount in list_mounts(spec.TaskTemplate)]
    for slot in _slots(spec):
        in_spec = {build_anonymous_volume_name(spec.Name, slot, target) for target in targets}
        claims = state.claims.by(unnamed=f"{spec.Name}.{slot}")
        yield from ((slot, claim.source) for claim in claims if claim.source not in in_spec)


def _slots(spec: ServiceSpec) -> list[int]:
    replicated = spec.Mode.Replicated
    if replicated is None:
        return []
    return [*range(1, min(replicated.Replicas or 1, _MAX_SLOTS) + 1)]


def _normalize(labels: Labels) -> dict[str, str]:
    """Normalize values, which managers store as written on mounts; drop empty and unknown ones."""
    return {
        key: label.normalize(text)
        for key, text in labels.items()
        if (label := LABELS.get(key)) and label.is_set(labels)
    }
