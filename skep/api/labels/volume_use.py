"""Read the label `skep.volume` of the volumes that a service mounts."""

from __future__ import annotations

from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.check import check_names
from skep.api.labels.replication import has_role_probe
from skep.api.labels.row import LabelScope
from skep.api.labels.table.replication import REPLICATION_PRIMARY
from skep.api.labels.table.services import VOLUME_FROM_IMAGE, VOLUME_USE
from skep.api.types.containers import Mount
from skep.api.types.data.claims import VolumeUse
from skep.api.types.services import ServiceSpec


def map_volume_labels(spec: ServiceSpec) -> dict[str, str]:
    """Map each mount target of a service to the raw value of its `skep.volume` label, if set."""
    return {
        mount.Target: _get_labels(mount)[VOLUME_USE.name]
        for mount in _list_mounts(spec)
        if VOLUME_USE.is_set(_get_labels(mount))
    }


def get_volume_use(mount: Mount) -> VolumeUse | None:
    """Return the usage mode in a mount's `skep.volume` label; None if it is missing or invalid."""
    return VOLUME_USE.find(_get_labels(mount))


def is_member_state(mount: Mount) -> bool:
    """Return whether a volume has the state of a group's member, which no restore can use."""
    return get_volume_use(mount) is VolumeUse.MEMBER


def check_volume_labels(spec: ServiceSpec) -> None:
    """Validate the label on each of a service's mounts. Errors: InvalidSpec."""
    for mount in _list_mounts(spec):
        if VOLUME_USE.is_set(_get_labels(mount)) and get_volume_use(mount) is None:
            raise InvalidSpec(
                f"label {VOLUME_USE} of the volume at {mount.Target}: write one of the values "
                f"{', '.join(VolumeUse)}"
            )
        if is_member_state(mount) and not has_role_probe(spec.Labels):
            raise InvalidSpec(
                f"label {VOLUME_USE} of the volume at {mount.Target}: the value member needs a "
                f"replication group, with the label {REPLICATION_PRIMARY}"
            )


def list_volume_label_warnings(spec: ServiceSpec) -> list[str]:
    """Return warnings for mount labels that have no effect. All releases accept such labels."""
    labels = {key: text for mount in _list_mounts(spec) for key, text in _get_labels(mount).items()}
    warnings = check_names(labels, LabelScope.VOLUME, [labels])
    if VOLUME_FROM_IMAGE.is_set(labels):
        warnings.append(f'label "{VOLUME_FROM_IMAGE}" has no effect: it needs `skep stack deploy`')
    return [f"volume {text}" for text in warnings]


def _list_mounts(spec: ServiceSpec) -> list[Mount]:
    container = spec.TaskTemplate.ContainerSpec
    return container.Mounts if container else []


def _get_labels(mount: Mount) -> dict[str, str]:
    return (mount.VolumeOptions and mount.VolumeOptions.Labels) or {}
