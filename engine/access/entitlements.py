"""List the entitlements that a container uses; a user needs them all to create or exec into it.

An entitlement is the permission to use a privileged feature, such as host paths or devices. A
`Requirement` pairs an entitlement with the field that needs it.
"""

from __future__ import annotations

from collections.abc import Iterator

from msgspec.structs import replace

from engine.access.core.fields import (
    CONFIG_RULES,
    ENDPOINT_RULES,
    list_host_requirements,
    list_resolved_mount_requirements,
)
from engine.containers.cgroups import default_cgroupns_mode
from engine.containers.core.create_checks import joined_container
from engine.containers.env import ContainersEnv
from engine.containers.record import ContainerRecord
from engine.core.volume import ANONYMOUS_LABEL
from engine.networks.record import NetworkRecord
from engine.runtime.core.oci_security import READONLY_PATHS, SecurityOptions, masked_paths
from engine.volumes.record import VolumeRecord
from skep.api.access.fields.mounts import is_bind_volume, list_volume_requirements
from skep.api.access.fields.networks import SUBINTERFACE_DRIVERS
from skep.api.access.fields.rules import apply_rules, require_if
from skep.api.access.privileges import list_socket_requirements
from skep.api.access.rights import Requirement
from skep.api.types.auth.access import AccessScope, Entitlement
from skep.api.types.containers import HostConfig, LogConfig
from skep.api.types.networks import EndpointSettings


def list_required_entitlements(
    env: ContainersEnv, record: ContainerRecord, scope: AccessScope | None
) -> list[Requirement]:
    """Return the requirements of a container, and of containers whose namespaces it shares."""
    return [
        requirement
        for container in iter_with_joined(env, record)
        for requirement in _iter_direct_requirements(env, container, scope)
    ]


def iter_with_joined(env: ContainersEnv, record: ContainerRecord) -> Iterator[ContainerRecord]:
    """Yield a container, and the containers whose namespaces it shares, directly or not."""
    seen, pending = {record.id}, [record]
    while pending:
        container = pending.pop()
        yield container
        for container_id in list_joined_ids(container) - seen:
            seen.add(container_id)
            pending += filter(None, [env.store.find(container_id)])


def list_joined_ids(record: ContainerRecord) -> set[str]:
    """Return the ids of the containers whose namespaces a container joins."""
    host_config = record.host_config
    modes = (host_config.NetworkMode, host_config.PidMode, host_config.IpcMode)
    return set(filter(None, map(joined_container, modes)))


def list_anonymous_volume_consumers(
    env: ContainersEnv, volume: VolumeRecord, record: ContainerRecord
) -> list[ContainerRecord]:
    """Return the other containers that use an anonymous volume, which holds their private data."""
    if ANONYMOUS_LABEL not in (volume.labels or {}):
        return []
    other_ids = set(env.volumes.store.references(volume.name)) - {record.id}
    return [*filter(None, map(env.store.find, other_ids))]


def list_stored_volume_requirements(
    volume: VolumeRecord, scope: AccessScope | None
) -> list[Requirement]:
    """Return the requirements of an existing volume.

    A volume that the access scope lists by name is exempt, unless it is backed by a bind mount.
    """
    is_bind = volume.is_local and is_bind_volume(volume.options)
    if scope and volume.name in scope.Volumes and not is_bind:
        return []
    field = f"the volume {volume.name}"
    return list_volume_requirements(volume.driver, volume.options, scope, field)


def list_attachment_requirements(
    network: NetworkRecord | None, settings: EndpointSettings, scope: AccessScope | None
) -> list[Requirement]:
    """Return the requirements of an endpoint; `network` is None if this node does not know it."""
    requirements = apply_rules(settings, ENDPOINT_RULES, "EndpointsConfig.")
    if network is None:
        return requirements
    field = f"the network {network.name}"
    is_listed = scope is not None and network.name in scope.Networks
    is_on_host_link = network.driver in SUBINTERFACE_DRIVERS and not is_listed
    return [
        *requirements,
        *require_if(network.driver == "host", field, Entitlement.HOST_NAMESPACES),
        *require_if(is_on_host_link, field, Entitlement.HOST_NETWORKING),
    ]


def _iter_direct_requirements(
    env: ContainersEnv, record: ContainerRecord, scope: AccessScope | None
) -> Iterator[Requirement]:
    defaults = _get_defaults(env)
    if record.is_task:
        # Accept a task's log driver: it may be the cluster's default, which a node cannot check.
        # Ignore this node's default ulimits, as the managers did when they checked the task.
        defaults = replace(defaults, LogConfig=record.host_config.LogConfig, Ulimits=None)
    yield from apply_rules(record.config, CONFIG_RULES)
    yield from list_host_requirements(record.host_config, defaults)
    yield from list_socket_requirements(record.config.Labels or {})
    for mount in record.mounts:
        if not mount.hidden:
            yield from list_resolved_mount_requirements(mount, scope)
        if volume := env.volumes.store.find(mount.volume):
            yield from list_stored_volume_requirements(volume, scope)
    for name, settings in record.requested_endpoints.items():
        yield from list_attachment_requirements(env.networks.store.find(name), settings, scope)


def _get_defaults(env: ContainersEnv) -> HostConfig:
    settings = env.settings.current
    return HostConfig(
        Runtime=settings.default_runtime,
        CgroupnsMode=default_cgroupns_mode(env),
        LogConfig=LogConfig(settings.log_driver, dict(settings.log_opts)),
        Ulimits=[*settings.default_ulimits.values()],
        MaskedPaths=masked_paths(HostConfig(), SecurityOptions(), env.kernel.features()),
        ReadonlyPaths=list(READONLY_PATHS),
    )
