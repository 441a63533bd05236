"""Choose a container's user namespace: its own under `userns-remap`, otherwise the host's."""

from __future__ import annotations

from api.errors import Conflict
from engine.containers.env import ContainersEnv
from engine.containers.record import ContainerRecord
from engine.core.containers.create_checks import joined_container
from engine.core.runtime.id_maps import IdMaps


def id_maps_of(env: ContainersEnv, record: ContainerRecord) -> IdMaps | None:
    """Return the ID maps of a container's user namespace, or None if it uses the host's."""
    return None if record.host_config.UsernsMode == "host" else env.settings.current.id_maps


def export_id_maps(env: ContainersEnv) -> IdMaps | None:
    """Return the ID maps that translate file owners from a rootfs to an image or archive.

    Image files have remapped owners in every container, even with `--userns=host`. Files that such
    a container creates have unmapped owners, which are exported unchanged.
    """
    maps = env.settings.current.id_maps
    return maps.keeping_unmapped() if maps else None


def joined_user_namespace(env: ContainersEnv, record: ContainerRecord) -> str:
    """Return the user namespace that owns the namespaces a container joins; "" if there is none.

    A process that joins a namespace must be in the user namespace that owns it.
    Errors:  NoSuchContainer, Conflict (the joined containers are in different user namespaces,
             or in the host's).
    """
    if id_maps_of(env, record) is None:
        return ""
    host = record.host_config
    refs = map(joined_container, (host.NetworkMode, host.PidMode, host.IpcMode))
    others = {
        other.id: other for other in (env.store.resolve(ref) for ref in refs if ref is not None)
    }
    owners = {_owner(env, other).id for other in others.values()}
    if len(owners) > 1:
        raise Conflict(
            f"cannot join the namespaces of {' and '.join(sorted(others))}: "
            "their user namespaces are not the same"
        )
    for other in others.values():
        if id_maps_of(env, other) is None:
            raise Conflict(
                f"cannot join namespaces of container {other.id}, which is in the host's user "
                "namespace: use --userns=host for this container too"
            )
        if other.state.has_process:
            return f"/proc/{other.state.pid}/ns/user"
    return ""


def _owner(env: ContainersEnv, record: ContainerRecord) -> ContainerRecord:
    """Return the container that owns this container's user namespace: itself, or a joined one."""
    host = record.host_config
    for mode in (host.NetworkMode, host.PidMode, host.IpcMode):
        ref = joined_container(mode)
        other = env.store.find(ref) if ref is not None else None
        if other is not None:
            return _owner(env, other)
    return record
