"""Read what a machine's daemon stores."""

from __future__ import annotations

from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from skep.api.data_root import STATE_BACKUPS_DIRECTORY
from skep.api.types.containers import ContainerSummary
from skep.api.types.distribution.image_cleanup import StoredImage, StoredName
from skep.api.types.images import ImageSummary
from skep.api.types.volumes import Volume
from skep.client.connection.objects import fetch_if_allowed
from skep.client.core.diagnosis import SystemInfoView
from skep.client.machines.core.local_data import LocalData, describe_live_task_volumes
from skep.client.machines.machine import Machine

_FIND_AUDIT_LOG: Final = '[ ! -d "$1/audit" ] || find "$1/audit" -type f -size +0 | head -1'
_LIST_ENTRIES: Final = '[ ! -d "$1" ] || find "$1" -mindepth 1 -maxdepth 1'
_MEASURE_TIMEOUT_S: Final = 600.0


class _VolumeList(Struct, frozen=True):
    Volumes: list[Volume] | None = None


def read_local_data(machine: Machine) -> LocalData:
    """Return a machine's containers, volumes and images. Errors: SkepError."""
    api = machine.api
    data_root = api.get("/info", SystemInfoView).DockerRootDir
    data = LocalData(
        data_root=data_root,
        containers=api.get("/containers/json", list[ContainerSummary], query={"all": 1}),
        volumes=api.get("/volumes", _VolumeList).Volumes or (),
        images=_list_images(machine),
        has_audit_log=bool(machine.run(_FIND_AUDIT_LOG, data_root).stdout.strip()),
        state_backups=list_state_backups(machine, data_root),
    )
    if not describe_live_task_volumes(data):
        return data
    # Measuring is slow, but many images declare a volume that stays empty.
    measured = api.get(
        "/v1.47/system/df", _VolumeList, query={"type": "volume"}, timeout_s=_MEASURE_TIMEOUT_S
    )
    by_name = {volume.Name: volume for volume in measured.Volumes or ()}
    return replace(data, volumes=[by_name.get(volume.Name, volume) for volume in data.volumes])


def list_state_backups(machine: Machine, data_root: str) -> list[str]:
    """Return the paths of the copies that a machine has kept when it left a swarm as a manager."""
    return machine.run(_LIST_ENTRIES, f"{data_root}/{STATE_BACKUPS_DIRECTORY}").stdout.splitlines()


def _list_images(machine: Machine) -> list[StoredImage]:
    if (images := fetch_if_allowed(machine.api, "/skep/images", list[StoredImage])) is not None:
        return images
    return [  # a release before 0.4.0 does not tell where an image came from
        StoredImage(
            ID=image.Id,
            Names=tuple(
                StoredName(Repository=repository, Tag=tag, Digest=image.Id)
                for repository, _, tag in (name.rpartition(":") for name in image.RepoTags or ())
            ),
        )
        for image in machine.api.get("/images/json", list[ImageSummary])
    ]
