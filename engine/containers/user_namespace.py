"""Choose a container's user namespace, which is the host's unless `userns-remap` is enabled."""

from __future__ import annotations

from engine.containers.core.create_checks import joined_container
from engine.containers.env import ContainersEnv
from engine.containers.record import ContainerRecord
from engine.core.id_maps import IdMaps
from skep.api.errors import Conflict


def get_id_maps(env: ContainersEnv, record: ContainerRecord) -> IdMaps | None:
    """Return the ID maps of a container's user namespace, or None if it uses the host's."""
    return None if record.host_config.UsernsMode == "host" else env.settings.current.id_maps


def get_export_id_maps(env: ContainersEnv) -> IdMaps | None:
    """Return the ID maps that translate file owners from a rootfs to an image or archive.

    Image files have remapped owners in every container, even with `--userns=host`. Files that such
    a container creates have unmapped owners, which are exported unchanged.
    """
    maps = env.settings.current.id_maps
    return maps.with_keep_unmapped() if maps else None


def find_joined_user_namespace(env: ContainersEnv, record: ContainerRecord) -> str:
    """Return the path of the user namespace to join, or "" if there is none.

    This applies to containers with a `container:<id>` network, PID or IPC mode.

    A process that joins a namespace must be in the user namespace that owns it.
    Errors:  NoSuchContainer, Conflict (the joined containers are in different user namespaces,
             or in the host's).
    """
    if get_id_maps(env, record) is None:
        return ""
    host_config = record.host_config
    refs = map(
        joined_container, (host_config.NetworkMode, host_config.PidMode, host_config.IpcMode)
    )
    joined_records = {
        other.id: other
        for other in (env.store.unfiltered.resolve(ref) for ref in refs if ref is not None)
    }
    owner_ids = {_find_namespace_owner(env, other).id for other in joined_records.values()}
    if len(owner_ids) > 1:
        raise Conflict(
            f"cannot join the namespaces of {' and '.join(sorted(joined_records))}: "
            "their user namespaces are not the same"
        )
    for other in joined_records.values():
        if get_id_maps(env, other) is None:
            raise Conflict(
                f"cannot join namespaces of container {other.id}, which is in the host's user "
                "namespace: use --userns=host for this container too"
            )
        if other.state.has_process:
            return f"/proc/{other.state.pid}/ns/user"
    return ""


def _find_namespace_owner(env: ContainersEnv, record: ContainerRecord) -> ContainerRecord:
    """Follow `container:<id>` modes, and return the container that owns the user namespace."""
    host_config = record.host_config
    for mode in (host_config.NetworkMode, host_config.PidMode, host_config.IpcMode):
        ref = joined_container(mode)
        other = env.store.find(ref) if ref is not None else None
        if other is not None:
            return _find_namespace_owner(env, other)
    return record
