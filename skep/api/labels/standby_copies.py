"""Read the `skep.standby` labels of the volumes that a service mounts."""

from __future__ import annotations

from skep.api.labels.table.standby_copies import STANDBY_INTERVAL, STANDBY_TAKEOVER
from skep.api.types.containers import Mount
from skep.api.types.services import ServiceSpec


def get_standby_labels(mount: Mount) -> dict[str, str]:
    """Return a mount's standby labels, normalized, together with any mistyped ones."""
    labels = (mount.VolumeOptions and mount.VolumeOptions.Labels) or {}
    selected = {key: text for key, text in labels.items() if key.startswith(STANDBY_INTERVAL.name)}
    for label in (STANDBY_INTERVAL, STANDBY_TAKEOVER):
        if label.name in selected:
            selected[label.name] = label.normalize(selected[label.name])
    return selected


def map_standby_labels(spec: ServiceSpec) -> dict[str, dict[str, str]]:
    """Map the target of each mount that has standby labels to these labels."""
    container = spec.TaskTemplate.ContainerSpec
    mounts = container.Mounts if container else ()
    return {mount.Target: labels for mount in mounts if (labels := get_standby_labels(mount))}
