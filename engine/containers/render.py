"""Render a container's mounts, ports and network mode, for `docker inspect` and `docker ps`."""

from __future__ import annotations

from msgspec import UNSET

from engine.containers.env import ContainersEnv
from engine.containers.record import ContainerRecord
from engine.runtime.core.mount_record import MountRecord
from engine.volumes.env import find_source
from skep.api.mount_targets import clean_target
from skep.api.types.containers import MountPoint, Port
from skep.api.types.networks import PortBinding


def render_mount_points(env: ContainersEnv, record: ContainerRecord) -> list[MountPoint]:
    """Return the `Mounts` field. Internal mounts and, as in Docker, `--tmpfs` are omitted."""
    tmpfs = {clean_target(path) for path in record.host_config.Tmpfs or {}}
    return [
        _render_mount_point(env, record.id, mount)
        for mount in record.mounts
        if not (mount.hidden or (mount.kind == "tmpfs" and mount.destination in tmpfs))
    ]


def _render_mount_point(env: ContainersEnv, container_id: str, mount: MountRecord) -> MountPoint:
    if mount.kind != "volume":
        return MountPoint(
            Type=mount.kind,
            Source=mount.source,
            Destination=mount.destination,
            Mode=mount.mode,
            RW=not mount.read_only,
            Propagation=mount.propagation if mount.kind == "bind" else "",
        )
    volume = env.volumes.store.find(mount.volume)
    return MountPoint(
        Type="volume",
        Name=mount.volume or UNSET,
        Source=find_source(env.volumes, mount.volume, container_id),
        Destination=mount.destination,
        Driver=volume.driver if volume else mount.driver or "local",
        Mode=mount.mode,
        RW=not mount.read_only,
    )


def published_ports(record: ContainerRecord) -> dict[str, list[PortBinding] | None]:
    """Return the published ports, which are empty unless the container is running."""
    return record.ports if record.state.has_process else {}


def render_ports(record: ContainerRecord) -> list[Port]:
    """Return the published and exposed ports, sorted for the container list."""
    rows: list[Port] = []
    for port, bindings in published_ports(record).items():
        number, _, protocol = port.partition("/")
        private_port = int(number)
        for binding in bindings or []:
            row = Port(
                IP=binding.HostIp,
                PrivatePort=private_port,
                PublicPort=int(binding.HostPort or 0),
                Type=protocol,
            )
            rows.append(row)
        if not bindings:
            rows.append(Port(PrivatePort=private_port, Type=protocol))
    return sorted(rows, key=lambda row: (row.PrivatePort, row.Type, row.PublicPort or 0))


def effective_network_mode(record: ContainerRecord) -> str:
    """Return the network mode that clients see."""
    return record.requested_network_mode or record.host_config.NetworkMode or "bridge"
