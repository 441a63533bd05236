"""The inventory of a daemon's images, networks, volumes, containers and plugins.

Objects are kept as raw JSON, so that fields unknown to Skep's API types are migrated too.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

Json = Mapping[str, Any]

PREDEFINED_NETWORKS = frozenset({"bridge", "host", "none", "docker_gwbridge", "ingress"})
# Keys of a host configuration whose value may be `container:REF`.
NAMESPACE_KEYS = ("NetworkMode", "PidMode", "IpcMode")


@dataclass(frozen=True, slots=True, kw_only=True)
class Inventory:
    """A daemon's objects, with containers as `inspect` shows them.

    `userns_mapping` identifies the host user to which root in containers is mapped: `UID.GID` with
    userns-remap, "rootless" for rootless Docker, and "" without a mapping.
    """

    images: Sequence[Json] = ()
    networks: Sequence[Json] = ()
    volumes: Sequence[Json] = ()
    containers: Sequence[Json] = ()
    plugins: Sequence[Json] = ()
    userns_mapping: str = ""

    def resolve_container_name(self, ref: str) -> str:
        """Resolve a container's name or id to its name; return an unknown `ref` unchanged."""
        return _resolve_name(self.containers, ref)

    def resolve_network_name(self, ref: str) -> str:
        """Resolve a network's name or id to its name; return an unknown `ref` unchanged."""
        return _resolve_name(self.networks, ref)

    def containers_using(self, volume: str) -> list[Json]:
        """Return the containers that mount a volume."""
        return [container for container in self.containers if volume in get_volume_names(container)]


def get_userns_mapping(info: Json) -> str:
    """Return `Inventory.userns_mapping` from the response of GET /info."""
    options = info.get("SecurityOptions") or []
    if "name=rootless" in options:
        return "rootless"
    return str(info["DockerRootDir"]).rpartition("/")[2] if "name=userns" in options else ""


def get_name(resource: Json) -> str:
    """Return the name of a container, network, volume or plugin."""
    return str(resource["Name"]).lstrip("/")


def is_running(container: Json) -> bool:
    """Return whether a container is running or paused."""
    return bool(container["State"]["Running"])


def get_restart_policy(container: Json) -> dict[str, Any]:
    """Return a container's restart policy, {} if it is never restarted."""
    policy = container["HostConfig"].get("RestartPolicy") or {}
    return {} if policy.get("Name") in {None, "", "no"} else policy


def get_volume_names(container: Json) -> list[str]:
    """Return the names of a container's volumes, anonymous ones included."""
    return [mount["Name"] for mount in container.get("Mounts") or [] if mount.get("Name")]


def get_endpoints(container: Json) -> Mapping[str, Json]:
    """Return a container's endpoints by the names of their networks."""
    return (container.get("NetworkSettings") or {}).get("Networks") or {}


def is_managed_volume(volume: Json) -> bool:
    """Return whether a volume's files are in the daemon's data root.

    This is false for a volume that is backed by a device, an NFS export or a bind mount.
    """
    return "device" not in (volume.get("Options") or {})


def _resolve_name(resources: Sequence[Json], ref: str) -> str:
    ref = ref.lstrip("/")
    if not ref or any(get_name(resource) == ref for resource in resources):
        return ref
    return next(
        (get_name(resource) for resource in resources if resource.get("Id", "").startswith(ref)),
        ref,
    )
