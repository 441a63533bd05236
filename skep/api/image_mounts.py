"""The images that a task mounts, and that its node fetches like the task's own image."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress

from skep.api.references import InvalidReference, parse_normalized
from skep.api.types.containers import Mount
from skep.api.types.tasks import TaskSpec


def iter_mounted_images(spec: TaskSpec) -> Iterator[str]:
    """Yield the sources of the image mounts that name a digest."""
    for mount in spec.ContainerSpec.Mounts if spec.ContainerSpec else ():
        with suppress(InvalidReference):  # the node rejects such a mount
            if mount.Type == "image" and mount.Source and parse_normalized(mount.Source).digest:
                yield mount.Source


def get_unpinned_source(mount: Mount) -> str:
    """Return a mount's source without an image's digest, which is unknown before its build."""
    source = mount.Source or ""
    return source.partition("@")[0] if mount.Type == "image" else source
