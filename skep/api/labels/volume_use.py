"""Read the label `skep.volume` of the volumes that a service mounts."""

from __future__ import annotations

from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.check import check_names
from skep.api.labels.row import LabelScope
from skep.api.labels.table.services import VOLUME_USE
from skep.api.types.claims import VolumeUse
from skep.api.types.containers import Mount
from skep.api.types.services import ServiceSpec


def map_volume_labels(spec: ServiceSpec) -> dict[str, str]:
    """Map each mount target of a service to the raw value of its `skep.volume` label, if set."""
    container = spec.TaskTemplate.ContainerSpec
    mounts = container.Mounts if container else []
    return {m.Target: _labels(m)[VOLUME_USE.name] for m in mounts if VOLUME_USE.is_set(_labels(m))}


def get_volume_use(mount: Mount) -> VolumeUse | None:
    """Return a mount's `VolumeUse`; None without the label, or with an invalid value."""
    return VOLUME_USE.find(_labels(mount))


def check_volume_labels(spec: ServiceSpec) -> None:
    """Validate the label on each of a service's mounts. Errors: InvalidSpec."""
    container = spec.TaskTemplate.ContainerSpec
    for mount in container.Mounts if container else ():
        if VOLUME_USE.is_set(_labels(mount)) and get_volume_use(mount) is None:
            raise InvalidSpec(
                f"label {VOLUME_USE} of the volume at {mount.Target}: write one of the values "
                f"{', '.join(VolumeUse)}"
            )


def list_volume_label_warnings(spec: ServiceSpec) -> list[str]:
    """Return warnings for mount labels without effect. All releases accept such labels."""
    container = spec.TaskTemplate.ContainerSpec
    labels = {k: v for m in (container.Mounts if container else ()) for k, v in _labels(m).items()}
    return [f"volume {text}" for text in check_names(labels, LabelScope.VOLUME, [labels])]


def _labels(mount: Mount) -> dict[str, str]:
    return (mount.VolumeOptions and mount.VolumeOptions.Labels) or {}
