"""The one-off task that loads a dump into a staging volume.

It has the image, the environment and the secrets of its service, but none of its data and none of
its networks. A load command can thus neither write to the live volume nor call the live database.
"""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from manager.data.operations.core.staged_tasks import (
    READABLE_LOG,
    is_harmless_mount,
    redirect_mount,
)
from manager.runs.core.one_off import build_one_off
from manager.runs.core.placement import TaskLocation
from manager.state.objects.restore import DumpLoad
from manager.state.objects.service import Service
from manager.state.objects.task import OneOff, Task
from skep.api.errors import Conflict
from skep.api.mount_targets import clean_target
from skep.api.types.cluster_networks import NetworkAttachmentConfig
from skep.api.types.containers import Mount
from skep.api.types.runs import OneOffRequest
from skep.api.types.tasks import TaskState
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
        *(redirect_mount(mount, data_volume) for mount in container.Mounts if _is_at(mount, load)),
        *(
            mount
            for mount in container.Mounts
            if is_harmless_mount(mount) and not _is_at(mount, load)
        ),
        Mount(Type="volume", Source=dump_volume, Target=_DUMP_FOLDER, ReadOnly=True),
    ]
    if not any(mount.Source == data_volume for mount in mounts):  # a `VOLUME` of the image
        mounts.insert(0, Mount(Type="volume", Source=data_volume, Target=load.target))
    spec = replace(
        task.spec,
        ContainerSpec=replace(container, Mounts=mounts),
        Networks=[NetworkAttachmentConfig(Target="bridge")],
        LogDriver=READABLE_LOG,
    )
    return replace(
        task,
        spec=spec,
        desired_state=TaskState.COMPLETE,
        log_driver=READABLE_LOG,
        one_off=OneOff(operation_id=operation_id),
    )


def explain_load(task: Task | None) -> str:
    """Return what a load task does; "" once it has ended. Errors: Conflict if it cannot start."""
    if task is None or max(task.status.State, task.desired_state) > TaskState.COMPLETE:
        return ""
    if task.status.State is TaskState.PENDING and task.status.Err:
        raise Conflict(f"the task that loads the dump cannot start: {task.status.Err}")
    return "" if task.status.State is TaskState.COMPLETE else "loading the dump"


def _is_at(mount: Mount, load: DumpLoad) -> bool:
    return clean_target(mount.Target) == load.target
