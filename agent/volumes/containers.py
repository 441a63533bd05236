"""Find the containers that still use a cluster volume, and block unauthorized writers."""

from __future__ import annotations

from collections.abc import Collection, Mapping

from agent.core.task_to_container import LABEL_PREFIX
from agent.volumes.core.steps import NO_TASK
from engine.containers.record import ContainerRecord
from engine.containers.store import ContainerStore
from skep.api.errors import Conflict


def list_volume_users(store: ContainerStore, publication_id: str) -> set[str]:
    """Return the task id of each running container that uses a publication, or `NO_TASK`."""
    return {
        _get_task_id(record)
        for record in store.all()
        if record.state.has_process and _find_access(record, publication_id)
    }


def check_start(
    store: ContainerStore, holders: Mapping[str, Collection[str]], record: ContainerRecord
) -> None:
    """Refuse a writer that the managers are unaware of. `holders` has each publication's tasks.

    A volume stays mounted for a node's readers after its writer has moved. A plain container may
    write while a running task also writes.
    Errors:  Conflict.
    """
    for id_, task_ids in holders.items():
        if "w" not in _find_access(record, id_):
            continue
        if (task_id := _get_task_id(record)) == NO_TASK:
            writers = (other for other in store.all() if "w" in _find_access(other, id_))
            is_counted = any(w.state.has_process and _get_task_id(w) != NO_TASK for w in writers)
        else:
            is_counted = task_id in task_ids
        if not is_counted:
            raise Conflict(
                f"container {record.name} would write to the cluster volume of a task that has "
                "ended, and another task may have that volume now: mount it in a service"
            )


def _get_task_id(record: ContainerRecord) -> str:
    return (record.config.Labels or {}).get(f"{LABEL_PREFIX}task.id", NO_TASK)


def _find_access(record: ContainerRecord, publication_id: str) -> set[str]:
    """Return "r" and "w" for a container's read-only and writable uses of a publication."""
    mounts = (mount for mount in record.mounts if publication_id in mount.source)
    devices = (d for d in record.host_config.Devices or () if publication_id in d.PathOnHost)
    return {
        *("r" if mount.read_only else "w" for mount in mounts),
        *("r" if device.CgroupPermissions == "r" else "w" for device in devices),
    }
