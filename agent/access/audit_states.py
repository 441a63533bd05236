"""Describe this node's containers, volumes, networks and plugins for the audit log."""

from __future__ import annotations

from engine.access.core.fields import list_binding_requirements
from engine.access.entitlements import list_joined_ids, list_required_entitlements
from engine.containers.env import ContainersEnv
from engine.containers.record import ContainerRecord
from engine.networks.record import NetworkRecord
from engine.plugins.core.record import PluginRecord
from engine.volumes.record import VolumeRecord
from engine.wiring import Engine
from skep.api.access.fields.mounts import is_bind_volume, list_volume_requirements
from skep.api.access.fields.networks import list_driver_requirements
from skep.api.access.request import ObjectState, OwnedObject
from skep.api.audit.core.change import format_references, list_entitlement_names
from skep.api.types.auth.access import AccessScope, Entitlement


def describe_object(
    engine: Engine, kind: str, owned: OwnedObject, scope: AccessScope | None
) -> ObjectState | None:
    """Return an object's current state, or None if the node has no such object."""
    env, ref = engine.containers, owned.id or owned.name
    plugins = engine.plugins.loaded_env
    match kind:
        case "container" if container := env.store.find(ref):
            return _describe_container(env, container, scope)
        case "volume" if volume := env.volumes.store.find(ref):
            return _describe_volume(volume, scope)
        case "network" if network := env.networks.store.find(ref):
            return _describe_network(network)
        case "plugin" if plugins:
            return next((_describe_plugin(p) for p in plugins.store.all() if p.id == ref), None)
        case _:
            return None


def _describe_container(
    env: ContainersEnv, record: ContainerRecord, scope: AccessScope | None
) -> ObjectState:
    host = record.host_config
    mounts = [mount for mount in record.mounts if not mount.hidden]
    volumes = [*filter(None, (env.volumes.store.find(m.volume) for m in mounts if not m.anonymous))]
    networks = filter(None, map(env.networks.store.find, record.requested_endpoints))
    joined = filter(None, map(env.store.find, list_joined_ids(record)))
    ports = (
        f"{binding.HostPort or 'any'}/{port.partition('/')[2] or 'tcp'}"
        for port, bindings in (host.PortBindings or {}).items()
        for binding in bindings or ()
    )
    references = {
        *format_references("host-path", (mount.source for mount in mounts if mount.kind == "bind")),
        *format_references("host-path", map(_find_host_path, volumes)),
        *format_references("volume", (volume.name for volume in volumes)),
        *format_references("network", (network.name for network in networks)),
        *format_references("container", (other.name for other in joined)),
        *format_references("device", (device.PathOnHost for device in host.Devices or ())),
        *format_references("port", ports),
    }
    return ObjectState(
        kind="container",
        id=record.id,
        name=record.name,
        stack=record.stack,
        fields={"Name": record.name, "Config": record.config, "HostConfig": host},
        references=frozenset(references),
        entitlements=list_entitlement_names(
            [
                *list_required_entitlements(env, record, scope),
                *list_binding_requirements(host, scope),
            ]
        ),
    )


def _describe_volume(volume: VolumeRecord, scope: AccessScope | None) -> ObjectState:
    requirements = list_volume_requirements(volume.driver, volume.options, scope, "")
    return ObjectState(
        kind="volume",
        id=volume.name,
        name=volume.name,
        stack=volume.stack,
        references=frozenset(format_references("host-path", [_find_host_path(volume)])),
        entitlements=list_entitlement_names(requirements),
    )


def _find_host_path(volume: VolumeRecord) -> str:
    # Report only bind mounts: for other mount types, `device` may contain credentials.
    is_bind = volume.is_local and is_bind_volume(volume.options)
    return volume.options.get("device", "") if is_bind else ""


def _describe_network(network: NetworkRecord) -> ObjectState:
    subnets = [subnet.subnet for subnet in network.subnets if subnet.is_chosen_by_user]
    references = format_references("subnet", subnets) | format_references(
        "interface", [network.parent]
    )
    entitlements = list_entitlement_names(list_driver_requirements(network.driver, network.options))
    return ObjectState(
        kind="network",
        id=network.id,
        name=network.name,
        stack=network.stack,
        references=frozenset(references),
        entitlements=entitlements | ({Entitlement.HOST_NETWORKING.value} if subnets else set()),
    )


def _describe_plugin(plugin: PluginRecord) -> ObjectState:
    fields = {"Settings": plugin.values, "Config": plugin.config}
    return ObjectState(kind="plugin", id=plugin.id, name=plugin.name, fields=fields)
