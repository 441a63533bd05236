"""Keep a scope's containers within the networks and host paths that the scope may use.

A container's record names its networks, and a name can pass to another scope while the container is
stopped. Every start therefore checks the networks again, and then uses their ids.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress

from msgspec.structs import replace

from api.access.fields.mounts import is_read_only_path
from api.access.fields.references import check_reference, check_shared_name
from api.access.scopes import ScopeIndex
from api.errors import PermissionDenied
from api.types.access import AccessScope
from api.types.networks import EndpointIPAMConfig, EndpointSettings, NetworkCreateRequest
from engine.containers.env import ContainersEnv
from engine.containers.record import ContainerRecord
from engine.core.containers.links import parse_links
from engine.networks.connect import ensure_network_known
from engine.networks.create import NetworkExists
from engine.networks.create import create as create_network
from engine.networks.dns_names import DEFAULT_BRIDGE
from engine.networks.record import NetworkRecord
from engine.settings import NO_BRIDGE

_BRIDGE_SUFFIX = ".bridge"


def confine(env: ContainersEnv, record: ContainerRecord, scope: AccessScope) -> ContainerRecord:
    """Pin a scope's read-only host paths, and give the container the scope's bridge.

    runc makes a mount read-only by looking up its destination again. With symbolic links, an image
    can make that lookup find another mount, which leaves the host path writable.
    """
    mounts = [
        replace(mount, pin_read_only=True)
        if mount.kind == "bind"
        and mount.read_only
        and not mount.shallow_read_only
        and is_read_only_path(scope, mount.source)
        else mount
        for mount in record.mounts
    ]
    record = replace(record, mounts=mounts)
    if DEFAULT_BRIDGE in record.requested_endpoints and DEFAULT_BRIDGE not in scope.Networks:
        return _move_to_own_bridge(env, record, scope)
    return record


def _move_to_own_bridge(
    env: ContainersEnv, record: ContainerRecord, scope: AccessScope
) -> ContainerRecord:
    """Replace the default bridge, which all scopes would share, with the scope's own bridge."""
    host_config = record.host_config
    has_bridge = env.settings.current.bridge != NO_BRIDGE
    bridge = scope.stacks[0] + _BRIDGE_SUFFIX if has_bridge else "none"
    links = [f"{target}:{alias}" for target, alias in parse_links(host_config)]
    endpoints = {}
    for name, settings in record.requested_endpoints.items():
        if name != DEFAULT_BRIDGE:
            endpoints[name] = settings
        elif has_bridge:
            endpoints[bridge] = replace(settings, Links=links or settings.Links)
    if next(iter(record.requested_endpoints)) == DEFAULT_BRIDGE or parse_links(host_config):
        # Terraform replaces a container whose mode differs from the one that it has sent.
        record = replace(record, requested_network_mode=host_config.NetworkMode)
        host_config = replace(host_config, NetworkMode=next(iter(endpoints), bridge), Links=None)
    return replace(
        record,
        host_config=host_config,
        endpoints=endpoints,
        requested_endpoints=endpoints,
        is_confined=True,
    )


async def resolve_networks(
    env: ContainersEnv, record: ContainerRecord, requested: Mapping[str, EndpointSettings]
) -> dict[str, EndpointSettings]:
    """Check the networks of a starting container, and return its endpoints by network id.

    Errors:  PermissionDenied, NoSuchNetwork, and those of creating the scope's bridge.
    """
    await env.scopes.is_loaded.wait()
    endpoints = {}
    for ref, settings in requested.items():
        await _create_missing_bridge(env, record, ref)
        network = await fetch_network(env, record, ref)
        if (scopes := env.scopes.get_index()) is not None:
            check_endpoint(scopes, record, network, settings)
        endpoints[network.id] = settings
    return endpoints


async def fetch_network(env: ContainersEnv, record: ContainerRecord, ref: str) -> NetworkRecord:
    """Return a network of the node or of the cluster. Errors: NoSuchNetwork, Unavailable."""
    # The network is unchecked so far, so the container's name must not appear in its DNS.
    await ensure_network_known(env.networks, record.id, record.id, ref)
    return env.networks.store.get(ref)


def check_endpoint(
    scopes: ScopeIndex, record: ContainerRecord, network: NetworkRecord, settings: EndpointSettings
) -> None:
    """Refuse a network of another scope, and names or addresses that would disturb a shared one.

    Errors:  PermissionDenied.
    """
    scope = scopes.by_stack.get(record.stack)
    if scope is None or network.name in {"host", "none"}:
        return
    check_reference(scopes, record.stack, "network", network.name, network.stack)
    if scopes.by_stack.get(network.stack) is scope:
        return
    if settings.MacAddress or settings.IPAMConfig not in (None, EndpointIPAMConfig()):
        raise PermissionDenied(
            f"only an administrator may choose an address on the shared network {network.name}"
        )
    for name in (record.name, record.config.Hostname, *(settings.Aliases or ())):
        check_shared_name(scopes, record.stack, name, network.name)


async def _create_missing_bridge(env: ContainersEnv, record: ContainerRecord, ref: str) -> None:
    """Create a scope's bridge at its first use, and again after a prune."""
    stack, scopes = ref.removesuffix(_BRIDGE_SUFFIX), env.scopes.get_index()
    if stack == ref or env.networks.store.find(ref) is not None:
        return
    if scopes is None or scopes.by_stack.get(stack) is scopes.by_stack.get(record.stack):
        with suppress(NetworkExists):  # another container was faster
            await create_network(env.networks, NetworkCreateRequest(Name=ref), owner=record.stack)
