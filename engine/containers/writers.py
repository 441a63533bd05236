"""Describe a container as a writer of volumes and folders."""

from __future__ import annotations

from engine.containers.core.container_state import Status
from engine.containers.core.restart import should_restart_at_boot
from engine.containers.record import ContainerRecord
from engine.core.owners import COMPOSE_PROJECT_LABEL
from engine.runtime.core.mount_record import MountRecord
from skep.api.labels.table.services import VOLUME_USE
from skep.api.types.data.claims import VolumeUse
from skep.api.writers import (
    WritableMount,
    Writer,
    WriterKind,
    build_accesses,
    find_bound_folder,
    get_server_mark,
    get_writer_image,
)

_COMPOSE_ONE_OFF_LABEL = "com.docker.compose.oneoff"
_SERVICE_LABEL = "com.docker.swarm.service.name"
_TASK_NAME_LABEL = "com.docker.swarm.task.name"


def to_writer(record: ContainerRecord) -> Writer:
    """Return a container's writable data, with the guards of its task."""
    kind = _classify(record)
    labels = (record.config.Labels or {}) if kind is WriterKind.TASK else {}
    mounts = (
        WritableMount(
            source=mount.volume or mount.source,
            target=mount.destination,
            subpath=mount.subpath,
            real_path=record.real_paths.get(mount.destination)
            or find_bound_folder(mount.volume_options or {}),
            is_shared=VOLUME_USE.find(mount.volume_labels or {}) is VolumeUse.SHARED,
        )
        for mount in list_writable_mounts(record)
    )
    return Writer(
        id=record.id,
        name=record.name,
        kind=kind,
        stack=record.task_stack or record.stack,
        service=labels.get(_SERVICE_LABEL, ""),
        image=get_writer_image(record.config.Image, labels),
        command=(record.path, *record.args),
        accesses=build_accesses(record.config.Image, mounts, labels),
        is_declared_server=get_server_mark(labels),
    )


def list_writable_mounts(record: ContainerRecord) -> list[MountRecord]:
    """Return the volumes and folders that a container can write to."""
    return [
        mount
        for mount in record.mounts
        if mount.kind in ("volume", "bind") and not (mount.read_only or mount.hidden)
    ]


def may_run(record: ContainerRecord) -> bool:
    """Return whether a container runs, or its restart policy starts it at the next boot."""
    return record.state.is_running or (
        record.state.status is Status.EXITED
        and _classify(record) is not WriterKind.TASK
        and should_restart_at_boot(
            record.host_config.RestartPolicy,
            exit_code=record.state.exit_code,
            failures=1,
            stop_requested=record.stopped_by_user,
        )
    )


def _classify(record: ContainerRecord) -> WriterKind:
    labels = record.config.Labels or {}
    # The labels alone prove nothing: `docker commit` copies them into an image.
    if record.is_task and (record.task_stack or labels.get(_TASK_NAME_LABEL) == record.name):
        return WriterKind.TASK
    is_service = COMPOSE_PROJECT_LABEL in labels and labels.get(_COMPOSE_ONE_OFF_LABEL) != "True"
    is_long_lived = is_service or record.host_config.RestartPolicy.Name not in ("", "no")
    return WriterKind.LONG_LIVED if is_long_lived else WriterKind.SHORT_LIVED
