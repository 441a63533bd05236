"""Give a slot's anonymous volumes stable names, so that they carry over from task to task.

Volumes declared in the service spec are named by the managers, so that they also persist on nodes
that run an older release. Volumes declared by the image are named by the node.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterable, Sequence
from hashlib import sha256
from typing import Final

from skep.api.mount_targets import clean_target, is_runtime_target
from skep.api.types.containers import Mount

MAX_IMAGE_VOLUMES: Final = 32
"""The maximum number of image-declared volumes that are preserved per slot."""

# Not kept across tasks: many images declare these as volumes only to make them writable.
SCRATCH_DIRECTORIES: Final = frozenset(
    {"/tmp", "/var/tmp", "/run", "/var/run", "/dev/shm"}  # noqa: S108 - in the container
)
_SUFFIX: Final = re.compile(r"[A-Za-z0-9_]{0,24}-[0-9a-f]{8}")


def build_anonymous_volume_name(service_name: str, slot: int, target: str) -> str:
    """Return the name of a slot's volume at a path, such as `shop_db.1.data-bd47413b`."""
    path = clean_target(target)
    basename = re.sub("[^A-Za-z0-9_]", "", posixpath.basename(path))[:24]
    return f"{service_name}.{slot}.{basename}-{sha256(path.encode()).hexdigest()[:8]}"


def is_anonymous_volume_name(service_name: str, slot: int, volume: str) -> bool:
    """Return whether a volume name follows the pattern of this slot's anonymous volumes."""
    prefix = f"{service_name}.{slot}."
    return volume.startswith(prefix) and bool(_SUFFIX.fullmatch(volume, len(prefix)))


def is_any_anonymous_volume_name(volume: str) -> bool:
    """Return whether a volume name follows the pattern of some slot's anonymous volumes."""
    return bool(re.fullmatch(rf"[^.]+\.[0-9]+\.{_SUFFIX.pattern}", volume))


def build_image_mounts(
    service_name: str, slot: int, image_volumes: Iterable[str], mounts: Sequence[Mount]
) -> list[Mount]:
    """Return a named mount for each image-declared volume that no other mount overrides.

    A path that needs an entitlement stays anonymous, so that admission control on the node
    checks it.
    """
    excluded_targets = SCRATCH_DIRECTORIES | {clean_target(mount.Target) for mount in mounts}
    targets = sorted({*map(clean_target, image_volumes)} - excluded_targets)
    return [
        Mount(
            Type="volume",
            Source=build_anonymous_volume_name(service_name, slot, target),
            Target=target,
        )
        for target in targets[:MAX_IMAGE_VOLUMES]
        if not is_runtime_target(target)
    ]
