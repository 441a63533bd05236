"""Derive each volume's backup settings from the labels of the services that mount it.

A label on a mount overrides the same label on a service, which overrides the swarm's. A service's
labels apply to all volumes that it writes to, except caches. The recipe of a declared database
fills the gaps.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from msgspec import Struct

from manager.gateway.core.ca_labels import get_swarm_labels
from manager.orchestrator.claims.core.consumers import State
from manager.orchestrator.core.cron_schedule import CronSchedule, parse_cron, parse_zone
from manager.services.core.backup_mounts import (
    LabelledMount,
    iter_labelled_mounts,
    iter_volume_mounts,
)
from manager.services.core.databases import read_command, with_recipe_labels
from manager.state.queries.compatibility import is_change_disabled
from manager.state.queries.scopes import find_scope, find_stack_scope, has_volume_access
from manager.state.queries.secret_versions import find_secret
from manager.state.queries.volume_ids import VolumeID, find_volume_owner, list_volume_claims
from skep.api.behavior_changes.v0_5_data import TRIAL_RESTORES
from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.row import Label, Labels
from skep.api.labels.table.backups import (
    BACKUP_AFTER,
    BACKUP_BEFORE,
    BACKUP_DUMP,
    BACKUP_KEEP,
    BACKUP_LOAD,
    BACKUP_ON_DEPLOY,
    BACKUP_QUERY,
    BACKUP_REPOSITORY,
    BACKUP_SCHEDULE,
    BACKUP_STOP,
    BACKUP_TIMEZONE,
    BACKUP_TRIAL,
    BACKUP_TRIAL_START,
    Retention,
)
from skep.api.types.services import ServiceSpec

_SWARM_DEFAULTS: Final = (BACKUP_KEEP.name, BACKUP_TIMEZONE.name, BACKUP_TRIAL.name)


class BackupSettings(Struct, frozen=True, kw_only=True):
    """How a volume is backed up.

    repository:    the full name of the secret; "" if neither the labels nor the swarm name one.
    service_name:  the service whose task runs the commands; "" if no service has backup labels.
    slot, target:  the replica that has the volume (0 for all), and the path at which it mounts it.
    """

    volume: str
    owner: str = ""
    repository: str = ""
    schedule: CronSchedule | None = None
    zone: str = "UTC"
    retention: Retention = BACKUP_KEEP.default_value
    dump: str = ""
    load: str = ""
    before: str = ""
    after: str = ""
    stops: bool = False
    is_on_deploy: bool = False
    trial_schedule: CronSchedule | None = None
    starts_in_trial: bool | None = None
    query: str = ""
    service_name: str = ""
    slot: int = 0
    target: str = ""
    has_only_recipe: bool = False

    @property
    def volume_id(self) -> VolumeID:
        """The volume's identity."""
        return VolumeID(self.volume, self.owner)

    @property
    def is_labelled(self) -> bool:
        """Whether a user has given the volume, or a service that mounts it, a backup label."""
        return bool(self.service_name) and not self.has_only_recipe

    @property
    def has_commands(self) -> bool:
        """Whether a backup runs commands in a task."""
        return bool(self.dump or self.before or self.after)

    @property
    def copies_live_files(self) -> bool:
        """Whether a backup copies the files while their services write to them."""
        return not self.stops and not self.has_commands

    def is_backed_up_with(self, other: BackupSettings) -> bool:
        """Return whether the labels let two volumes of a service be in one set."""
        return (
            self.owner == other.owner
            and self.repository == other.repository
            and self.schedule == other.schedule
            and self.is_labelled == other.is_labelled
        )


def find_backup_settings(state: State, volume: str, stack: str) -> BackupSettings:
    """Return the settings of a stack's volume; the swarm's defaults if it has no labels."""
    state = state.unfiltered
    groups = group_by_volume(state, iter_volume_mounts(state, volume))
    volume_id = _identify(state, volume, stack, [other.owner for other in groups])
    mounts = select_own_mounts(state, volume_id, groups.get(volume_id, []))
    return build_settings(state, volume_id, mounts)


def list_backup_settings(
    state: State, planned: Mapping[str, ServiceSpec | None] | None = None
) -> dict[VolumeID, BackupSettings]:
    """Return the settings of all volumes with backup labels, in all scopes.

    planned:  the services that a deploy is about to store, by name; None for a removal.
    """
    state = state.unfiltered
    return {
        volume: build_settings(state, volume, own)
        for volume, mounts in group_by_volume(state, iter_labelled_mounts(state, planned)).items()
        if (own := select_own_mounts(state, volume, mounts))
        # A recipe alone must not bring the default retention, which deletes snapshots.
        if any(mount.has_own_labels for mount in own)
    }


def select_settings(
    state: State, labelled: Mapping[VolumeID, BackupSettings], volume: str, stack: str
) -> BackupSettings:
    """As `find_backup_settings`, given the result of `list_backup_settings`."""
    volume_id = _identify(state, volume, stack, [v.owner for v in labelled if v.name == volume])
    if volume_id in labelled:
        return labelled[volume_id]
    stored = find_backup_settings(state, volume, stack)
    return stored if stored.has_only_recipe else build_settings(state, volume_id, [])


def explain_foreign_repository(state: State, stack: str, name: str) -> str:
    """Return why a stack's volumes may not go to the repository in a secret; "" if they may."""
    scope, secret = find_stack_scope(state, stack), find_secret(state, {}, name)
    if scope is None or secret is None or find_scope(state, secret) is scope:
        return ""
    if (
        name in scope.Secrets
        or name.lower() == BACKUP_REPOSITORY.read(get_swarm_labels(state)).lower()
    ):
        return ""
    return (
        f"the stack {stack} lacks the right 'use secret' on {name}, which its scope neither owns "
        "nor lists in 'secrets'"
    )


def find_cron_schedule(label: Label[str], labels: Labels) -> CronSchedule | None:
    """Return the schedule in one of the backup labels; None if it is off or invalid."""
    if not (cron := label.read(labels)):
        return None
    try:
        return CronSchedule(cron=parse_cron(label.name, cron), zone=read_zone(labels))
    except InvalidSpec:  # an older release has stored it without validation
        return None


def read_zone(labels: Labels) -> str:
    """Return the time zone of backups; UTC if this manager does not know the labelled zone."""
    try:
        return parse_zone(BACKUP_TIMEZONE.name, BACKUP_TIMEZONE.read(labels))
    except InvalidSpec:
        return BACKUP_TIMEZONE.default


def group_by_volume(
    state: State, mounts: Iterable[LabelledMount]
) -> dict[VolumeID, list[LabelledMount]]:
    """Return the mounts of each volume."""
    groups, owners = defaultdict(list), defaultdict[str, list[str]](list)
    for mount in mounts:
        volume = _identify(state, mount.volume, mount.owner, owners[mount.volume])
        if volume not in groups:
            owners[mount.volume].append(volume.owner)
        groups[volume].append(mount)
    return groups


def select_own_mounts(
    state: State, volume: VolumeID, mounts: Sequence[LabelledMount]
) -> list[LabelledMount]:
    """Return one volume's mounts by services of its own scope, the one that runs commands first.

    Another scope may be allowed to mount the volume, but not to redirect or delete its backups.
    """
    scope = find_stack_scope(state, volume.owner)
    own = (mount for mount in mounts if find_stack_scope(state, mount.owner) is scope)
    return sorted(own, key=lambda mount: (mount.priority, mount.spec.Name))


def merge_labels(mounts: Sequence[LabelledMount]) -> dict[str, str]:
    """Return the labels in effect. Of conflicting values, the first mount's value applies."""
    levels = [m.mount_labels for m in mounts] + [m.service_labels for m in mounts]
    own = {key: text for labels in reversed(levels) for key, text in labels.items()}
    return with_recipe_labels(own, mounts[0].recipe_labels) if mounts else own


def build_settings(
    state: State, volume: VolumeID, mounts: Sequence[LabelledMount]
) -> BackupSettings:
    """Return a volume's settings, given the result of `select_own_mounts`."""
    swarm_labels = get_swarm_labels(state)
    defaults = {key: swarm_labels[key] for key in _SWARM_DEFAULTS if key in swarm_labels}
    labels, first = defaults | merge_labels(mounts), next(iter(mounts), None)
    recipe = first.recipe_labels if first else {}
    # Keep everything if an older release has stored a retention that cannot be read.
    is_readable = not BACKUP_KEEP.is_set(labels) or BACKUP_KEEP.find(labels)
    return BackupSettings(
        volume=volume.name,
        owner=volume.owner,
        repository=_find_repository(state, mounts),
        schedule=find_cron_schedule(BACKUP_SCHEDULE, labels),
        zone=read_zone(labels),
        retention=BACKUP_KEEP.read(labels) if is_readable else Retention(keeps_all=True),
        dump=read_command(BACKUP_DUMP, labels, recipe),
        load=read_command(BACKUP_LOAD, labels, recipe),
        before=BACKUP_BEFORE.read(labels),
        after=BACKUP_AFTER.read(labels),
        stops=BACKUP_STOP.read(labels),
        is_on_deploy=BACKUP_ON_DEPLOY.read(labels),
        trial_schedule=_find_trial_schedule(state, labels, mounts),
        starts_in_trial=BACKUP_TRIAL_START.find(labels),
        query=BACKUP_QUERY.read(labels),
        service_name=first.spec.Name if first else "",
        slot=first.slot if first else 0,
        target=first.target if first else "",
        has_only_recipe=bool(mounts) and not any(mount.has_own_labels for mount in mounts),
    )


def _find_trial_schedule(
    state: State, labels: Labels, mounts: Sequence[LabelledMount]
) -> CronSchedule | None:
    """Return a volume's own schedule of trials, or the default if Skep takes its backups."""
    has_default = BACKUP_TRIAL.is_set(labels) or not is_change_disabled(state, TRIAL_RESTORES)
    is_automatic = BACKUP_SCHEDULE.read(labels) or BACKUP_ON_DEPLOY.read(labels)
    if BACKUP_TRIAL.is_set(merge_labels(mounts)) or (has_default and is_automatic):
        return find_cron_schedule(BACKUP_TRIAL, labels)
    return None


def _find_repository(state: State, mounts: Sequence[LabelledMount]) -> str:
    """Return the full name of the secret; a label may use the short name of its stack's secret."""
    sources = [
        *((mount.mount_labels, mount.spec.Labels) for mount in mounts),
        *((mount.service_labels, mount.spec.Labels) for mount in mounts),
        (get_swarm_labels(state), {}),
    ]
    for labels, service_labels in sources:
        if name := BACKUP_REPOSITORY.read(labels):
            secret = find_secret(state, service_labels, name)
            return name if secret is None else secret.spec.Name
    return ""


def _identify(state: State, name: str, stack: str, others: Sequence[str]) -> VolumeID:
    """Return the volume that a stack mounts. `others` own the labelled volumes of that name.

    A volume that has neither an owner nor a home counts as that of the first stack to label it.
    """
    owner = find_volume_owner(state, name, stack)
    if owner or list_volume_claims(state, name, stack):
        return VolumeID(name, owner or "")
    sharing = (
        other
        for other in others
        if find_volume_owner(state, name, other) == owner
        and (owner is not None or has_volume_access(state, stack, name, other))
    )
    return VolumeID(name, stack if stack in others else next(sharing, stack))
