"""Decide which of a machine's data exists nowhere else. Whatever is in doubt counts as unique."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from typing import Final

from msgspec import Struct, UnsetType
from msgspec.structs import replace

from skep.api.anonymous_volumes import SCRATCH_DIRECTORIES
from skep.api.types.containers import ContainerSummary
from skep.api.types.data.node_volumes import VolumeStorage, classify_storage
from skep.api.types.data.volume_listing import CopyOutcome, PrunedCopy
from skep.api.types.distribution.image_cleanup import ClusterImage, StoredImage
from skep.api.types.volumes import Volume
from skep.client.machines.core.record import Departure

_TASK_LABEL: Final = "com.docker.swarm.task.id"
_ANONYMOUS_LABEL: Final = "com.docker.volume.anonymous"


class LocalData(Struct, frozen=True, kw_only=True):
    """What a machine's daemon stores."""

    data_root: str
    containers: Sequence[ContainerSummary] = ()
    volumes: Sequence[Volume] = ()
    images: Sequence[StoredImage] = ()
    has_audit_log: bool = False
    state_backups: Sequence[str] = ()


def list_running_containers(data: LocalData) -> list[str]:
    """Return the names of the plain containers that have not ended."""
    return [
        _get_name(container)
        for container in data.containers
        if not _is_task(container) and container.State not in ("created", "exited", "dead")
    ]


def _iter_task_volumes(data: LocalData) -> Iterator[tuple[ContainerSummary, str, Volume]]:
    """Yield the unnamed volumes that are deleted with a task, each with its task and its target."""
    unnamed = {v.Name: v for v in data.volumes if _ANONYMOUS_LABEL in (v.Labels or {})}
    for container in filter(_is_task, data.containers):
        for mount in container.Mounts or ():
            if isinstance(mount.Name, str) and mount.Name in unnamed:
                yield container, mount.Destination, unnamed[mount.Name]


def describe_live_task_volumes(data: LocalData) -> list[str]:
    """Describe the unnamed volumes of running tasks, except those known to be empty."""
    return [
        f"{target} of {_get_name(container)}"
        for container, target, volume in _iter_task_volumes(data)
        if container.State == "running" and target not in SCRATCH_DIRECTORIES
        if isinstance(volume.UsageData, UnsetType) or volume.UsageData.Size != 0
    ]


def select_moved_copies(copies: Sequence[PrunedCopy], node_id: str) -> list[str]:
    """Return a node's copies whose data a move has verified on a node that still has it."""
    return [
        entry.Copy.Name
        for entry in copies
        if entry.Copy.NodeID == node_id and entry.Outcome is CopyOutcome.REMOVABLE
        # A copy that was replaced, lost or unused has other data than the volume.
        if entry.Copy.Name.rpartition(".")[2].startswith("moved-")
    ]


def select_stranded_images(
    rows: Sequence[ClusterImage], leaving: Collection[str]
) -> list[ClusterImage]:
    """Return the images that services need, and that only the nodes with these names have."""
    safe = {row.Digest for row in rows if _is_elsewhere(row, leaving)}
    return [row for row in rows if (row.Services or row.Rollbacks) and row.Digest not in safe]


def select_spare_images(
    data: LocalData, rows: Sequence[ClusterImage], leaving: Collection[str]
) -> list[str]:
    """Return the ids of the images that stay elsewhere, or that the swarm only left behind."""
    safe = {row.Digest for row in rows if _is_elsewhere(row, leaving)}
    unneeded = {row.Digest for row in rows} - {
        row.Digest for row in select_stranded_images(rows, leaving)
    }
    return [
        image.ID
        for image in data.images
        if not safe.isdisjoint(image.Digests)
        or (image.IsAutomatic and not unneeded.isdisjoint(image.Digests))
    ]


def assess_data(data: LocalData | None, departure: Departure) -> Departure:
    """Add a machine's unique data to a departure. Without a daemon, the earlier result holds."""
    if data is None:
        return departure
    spare = {*departure.copied_volumes, *(volume.Name for *_, volume in _iter_task_volumes(data))}
    spare |= {volume.Name for volume in data.volumes if not _has_own_data(volume)}
    unique = [f"the container {_get_name(c)}" for c in data.containers if not _is_task(c)]
    unique += (f"the volume {volume.Name}" for volume in data.volumes if volume.Name not in spare)
    unique += (
        f"the image {_get_image_name(image)}"
        for image in data.images
        if image.ID not in departure.spare_images
        and not any(image.is_in_registry(name.Repository) for name in image.Names)
    )
    unique += ["the audit log"] * data.has_audit_log
    unique += (f"the cluster state and secrets in {path}" for path in data.state_backups)
    return replace(
        departure, data_root=data.data_root, unique=(*unique,), spare_volumes=(*sorted(spare),)
    )


def _is_elsewhere(row: ClusterImage, leaving: Collection[str]) -> bool:
    return row.Source == "registry" or any(name not in leaving for name in row.Nodes)


def _has_own_data(volume: Volume) -> bool:
    storage = classify_storage(volume.Driver, volume.Options or {}, volume.Scope)
    return storage in (VolumeStorage.LOCAL, VolumeStorage.PLUGIN)


def _is_task(container: ContainerSummary) -> bool:
    return _TASK_LABEL in (container.Labels or {})


def _get_name(container: ContainerSummary) -> str:
    return next(iter(container.Names), container.Id[:12]).removeprefix("/")


def _get_image_name(image: StoredImage) -> str:
    names = (f"{n.Repository.removeprefix('docker.io/library/')}:{n.Tag}" for n in image.Names)
    return next(names, image.ID.removeprefix("sha256:")[:12])
