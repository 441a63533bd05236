"""Restrict the containers of an access scope to the networks that the scope may use.

An access scope is a group of stacks that is isolated from other groups. A container's record refers
to networks by name, and another scope can reuse a name while the container is stopped. Every start
therefore checks the networks again, and then uses their ids.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from contextlib import suppress

from msgspec.structs import replace

from engine.containers.core.names import is_random_name
from engine.containers.env import ContainersEnv
from engine.containers.record import ContainerRecord
from engine.containers.scope_bridges import BRIDGE_SUFFIX, assign_bridges
from engine.core.links import parse_links
from engine.networks.connect import ensure_network_known
from engine.networks.create import NetworkExists
from engine.networks.create import create as create_network
from engine.networks.dns_names import DEFAULT_BRIDGE
from engine.networks.record import NetworkRecord
from engine.settings import NO_BRIDGE
from skep.api.access.fields.references import check_reference
from skep.api.access.scopes import ScopeIndex
from skep.api.errors import PermissionDenied
from skep.api.types.auth.access import AccessScope
from skep.api.types.networks import EndpointIPAMConfig, EndpointSettings, NetworkCreateRequest

_COMPOSE_SERVICE_LABEL = "com.docker.compose.service"
# Matches default hostnames, and the temporary name that Compose uses to recreate a container.
_GENERATED_NAME = re.compile(r"buildkitsandbox|[0-9a-f]{12}(_[\w-]+)?")


def confine(env: ContainersEnv, record: ContainerRecord, scope: AccessScope) -> ContainerRecord:
    """Replace the default bridge, which all scopes would share, with the scope's own bridge."""
    if DEFAULT_BRIDGE not in record.requested_endpoints or DEFAULT_BRIDGE in scope.Networks:
        return record
    host_config = record.host_config
    has_bridge = env.settings.current.bridge != NO_BRIDGE
    bridge = scope.first_stack + BRIDGE_SUFFIX if has_bridge else "none"
    links = [f"{target}:{alias}" for target, alias in parse_links(host_config)]
    endpoints = {}
    for name, settings in record.requested_endpoints.items():
        if name != DEFAULT_BRIDGE:
            endpoints[name] = settings
        elif has_bridge:
            endpoints[bridge] = replace(settings, Links=links or settings.Links)
    if next(iter(record.requested_endpoints)) == DEFAULT_BRIDGE or parse_links(host_config):
        # Keep the requested network mode for inspect, or Terraform would recreate the container.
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

    Errors:  PermissionDenied, NoSuchNetwork, and errors from creating the scope's bridge.
    """
    await env.scopes.is_loaded.wait()
    endpoints = {}
    for ref, settings in requested.items():
        await _create_missing_bridge(env, record, ref)
        await assign_bridges(env)
        network = await fetch_network(env, record, ref)
        if (scopes := env.scopes.get_index()) is not None:
            check_endpoint(scopes, record, network, settings)
        endpoints[network.id] = settings
    return endpoints


async def fetch_network(env: ContainersEnv, record: ContainerRecord, ref: str) -> NetworkRecord:
    """Return a network of the node or of the cluster. Errors: NoSuchNetwork, Unavailable."""
    # Pass the container's id in place of its name, which must not be registered in the network's
    # DNS before access is checked.
    await ensure_network_known(env.networks, record.id, record.id, ref)
    return env.networks.store.get(ref)


def check_endpoint(
    scopes: ScopeIndex, record: ContainerRecord, network: NetworkRecord, settings: EndpointSettings
) -> None:
    """Reject another scope's network, and names or addresses that could clash on a shared network.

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
    if network.name == DEFAULT_BRIDGE:  # the default bridge has no DNS, so names cannot clash
        return
    own_name = "" if record.is_task else record.name  # a task's name ends with its id
    for name in filter(None, (own_name, record.config.Hostname, *(settings.Aliases or ()))):
        _check_dns_name(scopes, record.stack, name, network.name)


def _check_dns_name(scopes: ScopeIndex, stack: str, name: str, network: str) -> None:
    """Reject DNS names that could shadow others; allow only generated or scope-reserved names."""
    if reserving_stack := scopes.find_reserving_stack(name):
        is_allowed = scopes.by_stack[reserving_stack] is scopes.by_stack[stack] and "." not in name
    else:
        is_allowed = is_random_name(name) or bool(_GENERATED_NAME.fullmatch(name))
    if not is_allowed:
        raise PermissionDenied(
            f"the name {name[:100]} could hide another scope's service or a domain on the shared "
            f"network {network}: begin it with {stack}_, and use no dots"
        )


def drop_compose_alias(
    env: ContainersEnv,
    record: ContainerRecord,
    scope: AccessScope,
    ref: str,
    settings: EndpointSettings,
) -> EndpointSettings:
    """Drop Compose's implicit service alias, such as `db` for `web-db-1`, on a shared network."""
    network = env.networks.store.find(ref)
    is_shared = ref in scope.Networks if network is None else not scope.owns(network.stack)
    service_name = (record.config.Labels or {}).get(_COMPOSE_SERVICE_LABEL)
    if not is_shared or not settings.Aliases:
        return settings
    return replace(settings, Aliases=[alias for alias in settings.Aliases if alias != service_name])


async def _create_missing_bridge(env: ContainersEnv, record: ContainerRecord, ref: str) -> None:
    """Create a scope's bridge on first use, or recreate it if it was pruned."""
    stack, scopes = ref.removesuffix(BRIDGE_SUFFIX), env.scopes.get_index()
    if stack == ref or env.networks.store.find(ref) is not None:
        return
    if scopes is None or scopes.by_stack.get(stack) is scopes.by_stack.get(record.stack):
        with suppress(NetworkExists):  # created concurrently for another container
            await create_network(env.networks, NetworkCreateRequest(Name=ref), owner=record.stack)
