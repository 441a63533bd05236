"""The one-off task that loads a dump into a staging volume.

It has the image, the environment and the secrets of its service, but none of its data and none of
its networks. A load command can thus neither write to the live volume nor call the live database.
"""

from __future__ import annotations

from typing import Final

from msgspec import UNSET
from msgspec.structs import replace

from manager.runs.core.one_off import build_one_off
from manager.runs.core.placement import TaskLocation
from manager.state.objects.restore import DumpLoad
from manager.state.objects.service import Service
from manager.state.objects.task import OneOff, Task
from skep.api.errors import Conflict
from skep.api.frames import HEADER
from skep.api.mount_targets import clean_target
from skep.api.types.cluster_networks import NetworkAttachmentConfig
from skep.api.types.containers import Mount
from skep.api.types.objects import Driver
from skep.api.types.runs import OneOffRequest
from skep.api.types.tasks import TaskState
from skep.api.types.volume_operations import select_last_lines
from skep.api.types.volume_steps import DUMP_FILE

_DUMP_FOLDER: Final = "/.skep-restore"
# The arguments are the command, the dump and the volume's path. Only the shell's own commands are
# used, since an image may have no others.
_SCRIPT: Final = """\
/bin/sh -c "$1" <"$2" || exit
for file in "$3"/* "$3"/.[!.]*; do [ -e "$file" ] && exit 0; done
echo "the command has written nothing to $3" >&2
exit 1
"""
_LOG_DRIVER: Final = Driver(Name="json-file", Options={"max-size": "1m", "max-file": "2"})


def build_load_task(
    service: Service,
    load: DumpLoad,
    *,
    operation_id: str,
    node_id: str,
    data_volume: str,
    dump_volume: str,
    now_ns: int,
) -> Task:
    """Return the task that loads the dump in `dump_volume` into `data_volume`."""
    request = OneOffRequest(
        Entrypoint=["/bin/sh", "-c", _SCRIPT, "load"],
        Cmd=[load.command, f"{_DUMP_FOLDER}/{DUMP_FILE}", load.target],
    )
    task = build_one_off(service, request, TaskLocation(load.slot, node_id), load.task_id, now_ns)
    container = task.spec.ContainerSpec
    assert container is not None
    mounts = [
        *(_redirect(mount, data_volume) for mount in container.Mounts if _is_at(mount, load)),
        *(mount for mount in container.Mounts if _is_harmless(mount) and not _is_at(mount, load)),
        Mount(Type="volume", Source=dump_volume, Target=_DUMP_FOLDER, ReadOnly=True),
    ]
    if not any(mount.Source == data_volume for mount in mounts):  # a `VOLUME` of the image
        mounts.insert(0, Mount(Type="volume", Source=data_volume, Target=load.target))
    spec = replace(
        task.spec,
        ContainerSpec=replace(container, Mounts=mounts),
        Networks=[NetworkAttachmentConfig(Target="bridge")],
        LogDriver=_LOG_DRIVER,
    )
    return replace(
        task,
        spec=spec,
        desired_state=TaskState.COMPLETE,
        log_driver=_LOG_DRIVER,
        one_off=OneOff(operation_id=operation_id),
    )


def explain_load(task: Task | None) -> str:
    """Return what a load task does; "" once it has ended. Errors: Conflict if it cannot start."""
    if task is None or max(task.status.State, task.desired_state) > TaskState.COMPLETE:
        return ""
    if task.status.State is TaskState.PENDING and task.status.Err:
        raise Conflict(f"the task that loads the dump cannot start: {task.status.Err}")
    return "" if task.status.State is TaskState.COMPLETE else "loading the dump"


def format_output(frames: bytes) -> list[str]:
    """Return the last lines of a container's multiplexed log."""
    payloads, offset = [], 0
    while offset + HEADER.size <= len(frames):
        start = offset + HEADER.size
        offset = start + HEADER.unpack_from(frames, offset)[1]
        payloads.append(frames[start:offset])
    return select_last_lines(b"".join(payloads).decode(errors="replace").splitlines())


def _is_at(mount: Mount, load: DumpLoad) -> bool:
    return clean_target(mount.Target) == load.target


def _is_harmless(mount: Mount) -> bool:
    """Return whether a mount neither lets the task change data, nor creates an empty volume."""
    kind = mount.Type.lower() or "bind"
    return kind in ("tmpfs", "image") or (kind == "bind" and mount.ReadOnly is True)


def _redirect(mount: Mount, volume: str) -> Mount:
    options = mount.VolumeOptions and replace(mount.VolumeOptions, Labels=UNSET, DriverConfig=UNSET)
    return Mount(Type="volume", Source=volume, Target=mount.Target, VolumeOptions=options)
