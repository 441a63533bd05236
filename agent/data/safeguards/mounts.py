"""Find the containers that keep a move, a backup or a restore from using a volume."""

from __future__ import annotations

from agent.data.env import DataEnv
from engine.containers.record import ContainerRecord
from engine.volumes.staging import VolumeMounted
from skep.api.errors import Unavailable


def check_before_stop(env: DataEnv, name: str, *, allows_readers: bool = False) -> None:
    """Check that a volume will be free once its tasks have stopped.

    Errors:  Unavailable, so that the leader waits a while for a short-lived container.
    """
    containers = _map_containers(env, name, allows_readers=allows_readers).values()
    if names := [record.name for record in containers if record and not record.is_task]:
        remedy = "stop them, or mount it with :ro" if allows_readers else "stop them"
        raise Unavailable(
            f"the volume {name} is in use by containers that are not tasks "
            f"({', '.join(names)}): {remedy}"
        )


def check_after_stop(env: DataEnv, name: str, *, allows_readers: bool = False) -> None:
    """Check that a volume is free. Errors: VolumeMounted."""
    if containers := _map_containers(env, name, allows_readers=allows_readers):
        raise VolumeMounted(name, [*containers])


def _map_containers(
    env: DataEnv, name: str, *, allows_readers: bool
) -> dict[str, ContainerRecord | None]:
    """Return the obstacles by id. A mount without a known container counts as a writer."""
    records = {id_: env.containers.store.find(id_) for id_ in env.volumes.store.active_mounts(name)}
    return {
        id_: record
        for id_, record in records.items()
        if not (allows_readers and record and _is_reader(record, name))
    }


def _is_reader(record: ContainerRecord, name: str) -> bool:
    return all(mount.read_only for mount in record.mounts if mount.volume == name)
