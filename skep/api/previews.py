"""The evidence of what a preview has created: its id, in a label that only Skep sets.

Managers label a preview's tasks. A node copies the label to their containers, and to the volumes
that it creates for them. An existing volume never gets it.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from skep.api.anonymous_volumes import is_any_anonymous_volume_name
from skep.api.types.containers import Mount
from skep.api.types.data.volume_steps import STAGING_PREFIX
from skep.api.types.deploys.stacks import NAMESPACE_LABEL

PREVIEW_LABEL: Final = "internal.skep.preview"


def read_preview_id(labels: Mapping[str, str] | None) -> str:
    """Return the id of the preview that a task, a container or a volume belongs to, or ""."""
    return labels.get(PREVIEW_LABEL, "") if labels else ""


def is_own_mount(mount: Mount, stack: str, service_name: str) -> bool:
    """Return whether a mount is of a volume that the stack declares, and not of an external one."""
    if mount.Type != "volume" or not mount.Source or mount.Source.startswith(STAGING_PREFIX):
        return False
    labels = (mount.VolumeOptions.Labels or {}) if mount.VolumeOptions else {}
    return labels.get(NAMESPACE_LABEL) == stack or is_slot_volume(mount.Source, service_name)


def is_slot_volume(volume: str, service_name: str) -> bool:
    """Return whether a name is that of an anonymous volume which one of a service's slots keeps."""
    return volume.startswith(f"{service_name}.") and is_any_anonymous_volume_name(volume)
