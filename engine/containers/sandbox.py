"""Set up the network of a starting container: its own sandbox, `host`, `none` or `container:X`."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from engine.containers import confinement
from engine.containers.core.create_checks import joined_container
from engine.containers.core.etc_files import nameservers
from engine.containers.env import ContainersEnv
from engine.containers.record import ContainerRecord
from engine.containers.user_namespace import find_joined_user_namespace, get_id_maps
from engine.core.owners import find_labelled_stack
from engine.networks.dns_names import DEFAULT_BRIDGE
from engine.networks.open_sandbox import open_sandbox
from engine.networks.ports.network import UserNamespace
from engine.networks.sandbox import Sandbox, SandboxRequest
from engine.settings import NO_BRIDGE
from skep.api.errors import Conflict
from skep.api.ids import new_id
from skep.api.types.networks import EndpointSettings


class CannotJoinOwnNetwork(Conflict):
    """A container cannot join its own network."""

    def __init__(self) -> None:
        super().__init__("cannot join own network")


async def open_network(env: ContainersEnv, record: ContainerRecord) -> Sandbox | None:
    """Return the container's network sandbox, or None with host networking.

    In `container:X` mode, the sandbox has X's network namespace and no endpoints.
    Errors:  NoSuchContainer, Conflict (X is not running), and the errors of `open_sandbox`.
    """
    mode = record.host_config.NetworkMode
    if mode == "host":
        return None
    ref = joined_container(mode)
    if ref is not None:
        path = _get_joined_netns_path(env, record, ref)
        return Sandbox(netns_path=path, endpoints={}, ports={}) if path else None
    endpoints = _select_endpoints(env, record)
    scopes = env.scopes.get_index()
    request = SandboxRequest(
        container_id=record.id,
        container_name=record.name,
        hostname=record.config.Hostname,
        endpoints=await confinement.resolve_networks(env, record, endpoints)
        if record.is_confined
        else endpoints,
        port_bindings=record.host_config.PortBindings or {},
        exposed=frozenset(
            port if "/" in port else f"{port}/tcp" for port in record.config.ExposedPorts or {}
        ),
        publish_all=record.host_config.PublishAllPorts,
        nameservers=nameservers(
            env.files.host_resolv_conf(), record.host_config.Dns or env.settings.current.dns
        ),
        user_namespace=_get_user_namespace(env, record),
        is_in_scope=scopes is not None and record.stack in scopes.by_stack,
        stack=find_labelled_stack(record.config.Labels) if record.is_task else "",
    )
    sandbox = await open_sandbox(env.networks, request)
    if mode == "none":
        return replace(sandbox, endpoints=build_placeholder_endpoints(env, mode))
    skipped_endpoints = {
        name: EndpointSettings() for name in record.requested_endpoints if name not in endpoints
    }
    return replace(sandbox, endpoints={**skipped_endpoints, **sandbox.endpoints})


def _select_endpoints(
    env: ContainersEnv, record: ContainerRecord
) -> Mapping[str, EndpointSettings]:
    """Return the endpoints to create, without the default bridge if it is disabled."""
    if record.host_config.NetworkMode == "none":
        return {}
    has_default_bridge = env.settings.current.bridge != NO_BRIDGE
    return {
        name: settings
        for name, settings in record.requested_endpoints.items()
        if has_default_bridge or name != DEFAULT_BRIDGE
    }


def _get_user_namespace(env: ContainersEnv, record: ContainerRecord) -> UserNamespace | None:
    id_maps = get_id_maps(env, record)
    return UserNamespace(id_maps, find_joined_user_namespace(env, record)) if id_maps else None


def build_placeholder_endpoints(env: ContainersEnv, mode: str) -> dict[str, EndpointSettings]:
    """Return the placeholder endpoint of the `none` or `host` mode, which has no addresses."""
    network = env.networks.store.get(mode)
    return {mode: EndpointSettings(NetworkID=network.id, EndpointID=new_id())}


def _get_joined_netns_path(env: ContainersEnv, record: ContainerRecord, ref: str) -> str:
    """Return the network namespace path of the container `ref`; "" if it uses the host's."""
    other = env.store.unfiltered.resolve(ref)
    if other.id == record.id:
        raise CannotJoinOwnNetwork
    if not other.state.has_process:
        raise Conflict(f"cannot join network of a non running container: {other.id}")
    return other.sandbox_key
