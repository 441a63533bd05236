"""Network operations that span the engine's local networks and the swarm-scoped networks.

Swarm-scoped networks are managed through the local manager, and so only on a manager node. Any
node whose containers use a swarm-scoped network also keeps a local copy (instance) of it.
"""

from __future__ import annotations

import asyncio
import dataclasses
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any, TypeVar
from urllib.parse import quote

import msgspec
from msgspec.structs import replace

from agent.host.core.addresses import Interface
from agent.swarm.core.swarm_status import (
    SwarmStatus,
    get_manager_unavailable_error,
    is_control_available,
)
from agent.swarm.ports.manager import LocalManagerClient, ManagerRequest, fetch
from engine.access.networks import NetworkGuard
from engine.networks import swarm_scope
from engine.networks.core.network_filters import matches
from engine.networks.core.network_options import DRIVERS, find_unknown_options, parse_options
from engine.networks.create import NetworkExists, create, requires_plugin
from engine.networks.env import NetworksEnv
from engine.networks.inspect import inspect, list_networks
from engine.networks.record import LOCAL, SWARM, NetworkRecord
from engine.networks.remove import prune, remove
from engine.overlay.env import OverlayEnv
from engine.overlay.state import describe_services
from skep.api.access.principal import Principal
from skep.api.access.unrestricted import UNRESTRICTED, Unrestricted
from skep.api.compatibility import NEWEST_LEVEL, CompatibilityLevel
from skep.api.errors import AmbiguousPrefix, Forbidden, NoSuchNetwork, Overloaded, SkepError
from skep.api.filters import Filters, passes_label_filters
from skep.api.http.principals import build_principal_headers
from skep.api.ids import new_id, short_id
from skep.api.labels.check import check_network_labels
from skep.api.node_networks import PREDEFINED_NETWORK_IDS
from skep.api.types.networks import (
    Network,
    NetworkCreateRequest,
    NetworkCreateResponse,
    NetworkPruneResponse,
)
from skep.api.versions import CURRENT, format_version

T = TypeVar("T")

_NETWORK_LIST = list[Network]
_OVERLAY = "overlay"
_FIRST_ERROR_STATUS = 300
# Short, so that creating a local network does not block while the managers have no leader.
_NAME_CHECK_TIMEOUT_S = 1.0


class ManagerHttpError(SkepError):
    """An error response of the local manager, with its HTTP status and message."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.http = status  # type: ignore[misc]  # the manager reports the status per instance


class ScopeDowngrade(Forbidden):
    """An overlay network was requested with local scope, but is always swarm-scoped."""

    def __init__(self) -> None:
        super().__init__("cannot downgrade network scope for overlay networks")


@dataclass(frozen=True, slots=True)
class NodeNetworksEnv:
    """The dependencies of network operations: the engine, and the local manager's API.

    `status` is reliable only after `wait_for_status` returns. For a restricted user, `engine` sees
    only the user's networks, `guard` checks new networks, and the manager authorizes `principal`
    for swarm networks. `on_forwarded` is called after the manager responds to a write request.
    `drop_network` removes the node's copy of a swarm network, by id, unless a container uses it.
    """

    engine: NetworksEnv
    overlay: OverlayEnv
    status: Callable[[], SwarmStatus]
    wait_for_status: Callable[[], Awaitable[None]]
    manager: LocalManagerClient
    drop_network: Callable[[str], Awaitable[None]]
    list_interfaces: Callable[[], Awaitable[list[Interface]]]
    guard: NetworkGuard | Unrestricted
    principal: Principal | None = None
    on_forwarded: Callable[[], None] | None = None


async def list_node_networks(env: NodeNetworksEnv, filters: Filters) -> list[Network]:
    """Return the local and swarm-scoped networks that match the filters. Errors: InvalidFilter."""
    local_networks = await list_networks(env.engine, filters)
    if not is_control_available(env.status()):
        return local_networks
    swarm_networks = await _call_manager(env, "GET", "/networks", response_type=_NETWORK_LIST)
    type_filters = set(filters.get("type", ()))
    dangling_filter = filters.flag("dangling")
    matching = [
        network
        for network in swarm_networks
        if matches(network, filters)
        and (not type_filters or "custom" in type_filters)
        and (
            dangling_filter is None
            or dangling_filter == (not env.engine.store.list_attached_sandboxes(network.Id))
        )
    ]
    return [*(network for network in local_networks if network.Scope != SWARM), *matching]


async def inspect_node_network(
    env: NodeNetworksEnv, ref: str, *, scope: str, is_verbose: bool
) -> Network:
    """Inspect a network. For a swarm-scoped network, only this node's containers are listed.

    `scope` is "local", "swarm" or "" for any. Predefined networks match "swarm" too, since services
    can use them.
    Errors:  NoSuchNetwork, AmbiguousPrefix, AmbiguousRef.
    """
    local_record = await _find_local(env, ref)
    if local_record is not None and (
        scope in {"", LOCAL} or local_record.name in PREDEFINED_NETWORK_IDS
    ):
        return await _inspect_on_node(env, local_record.id)
    if scope == LOCAL:
        raise NoSuchNetwork(ref)
    if not is_control_available(env.status()):
        network = await _inspect_on_node(env, ref)
        if network.Scope != SWARM:
            raise NoSuchNetwork(ref)
        if is_verbose and env.guard is UNRESTRICTED:  # workers cannot filter services by access
            return replace(network, Services=describe_services(env.overlay.state, network.Id))
        return network
    path = f"/networks/{quote(ref, safe='')}?verbose={str(is_verbose).lower()}"
    try:
        cluster_network: Network = await _call_manager(env, "GET", path, response_type=Network)
    except ManagerHttpError as error:
        if error.http != NoSuchNetwork.http:
            raise
        raise NoSuchNetwork(ref) from error
    record = env.engine.store.find(cluster_network.Id)
    network = replace(cluster_network, Containers={})
    if record is not None:
        # The manager has already authorized the request.
        local_network = await inspect(_get_unrestricted_env(env), record.id)
        network = replace(network, Containers=local_network.Containers)
        if record.is_instance and not network.IPAM.Config:  # each node has its own subnets
            network = replace(local_network, Created=network.Created, Services=network.Services)
    return env.guard.hide_other_containers(network) if env.guard is not UNRESTRICTED else network


async def create_node_network(
    env: NodeNetworksEnv, request: NetworkCreateRequest, level: CompatibilityLevel = NEWEST_LEVEL
) -> NetworkCreateResponse:
    """Create a local network, or a swarm-scoped network through the local manager.

    Errors:  any error of the engine or manager; NotManager and others without a local manager;
             ScopeDowngrade; NetworkExists, even if a network of the other scope has the name.
    """
    if request.ConfigOnly or (request.Driver != _OVERLAY and request.Scope != SWARM):
        owner = env.guard.choose_owner(request) if env.guard is not UNRESTRICTED else ""
        if await _has_swarm_network(env, request.Name):
            raise NetworkExists(request.Name)
        warning = check_network_labels(request, level)
        created = await create(env.engine, request, owner)
        return replace(created, Warning="; ".join(filter(None, (created.Warning, warning))))
    if request.Scope == LOCAL:
        raise ScopeDowngrade
    _require_manager(env)
    if any(
        record.name == request.Name
        for record in env.engine.store.unfiltered.all()
        if record.scope == LOCAL
    ):
        raise NetworkExists(request.Name)
    warning = await _check_driver(env, request)
    response: NetworkCreateResponse = await _call_manager(
        env, "POST", "/networks/create", request, response_type=NetworkCreateResponse
    )
    return replace(response, Warning="; ".join(filter(None, (response.Warning, warning))))


async def _check_driver(env: NodeNetworksEnv, request: NetworkCreateRequest) -> str:
    """Validate a swarm network's driver and options; return a warning about unknown options."""
    driver, options = request.Driver, request.Options or {}
    # Skip this for restricted users: they may not use plugins, and must not learn which exist.
    if (
        driver not in {"", _OVERLAY}
        and env.guard is UNRESTRICTED
        and requires_plugin(env.engine, request)
    ):
        await (await env.engine.drivers.load_plugins(driver)).resolve_plugins(request)
    if driver not in DRIVERS:
        return ""
    parse_options(driver, options, new_id(), 0, internal=request.Internal)
    unknown_options = find_unknown_options(driver, options)
    return f"options without effect: {', '.join(unknown_options)}" if unknown_options else ""


async def remove_node_network(env: NodeNetworksEnv, ref: str) -> None:
    """Remove a local or swarm-scoped network. Errors: as for `create_node_network`."""
    local_record = await _find_local(env, ref)
    if local_record is not None:
        if env.guard is not UNRESTRICTED:
            env.guard.check_removal(local_record)
        for other in env.engine.store.unfiltered.all():
            # First remove the unused local instances of swarm networks that take their config from
            # this network: they outlive their last container by a few seconds.
            if other.is_instance and other.config_from == local_record.name:
                await swarm_scope.remove_instance(_get_unrestricted_env(env), other)
        await remove(env.engine, local_record.id)
        return
    if not is_control_available(env.status()):
        if (record := env.engine.store.find(ref)) is None or record.scope == LOCAL:
            raise NoSuchNetwork(ref)
        _require_manager(env)
    await env.overlay.state.attachments.wait_for_release(None)
    await _call_manager(env, "DELETE", f"/networks/{quote(ref, safe='')}")
    await _remove_local_copies(env, ref)


async def _remove_local_copies(env: NodeNetworksEnv, ref: str) -> None:
    """Remove the node's copy of a removed network, so that its name and subnet are free."""
    for record in list(env.engine.store.all()):
        if record.scope == SWARM and ref in {record.id, short_id(record.id), record.name}:
            await env.drop_network(record.id)


async def prune_node_networks(
    env: NodeNetworksEnv, filters: Filters, in_use: set[str]
) -> NetworkPruneResponse:
    """Remove unused local and swarm-scoped networks.

    Errors:  InvalidFilter; InvalidArgument for an invalid `until` filter; Internal.
    """
    removed = (await prune(env.engine, filters, in_use)).NetworksDeleted or []
    if is_control_available(env.status()) and not filters.get("until", ()):
        await env.overlay.state.attachments.wait_for_release(None)
        for network in await _call_manager(env, "GET", "/networks", response_type=_NETWORK_LIST):
            if network.Ingress or not passes_label_filters(network.Labels, filters):
                continue
            try:
                await _call_manager(env, "DELETE", f"/networks/{network.Id}")
            except ManagerHttpError:
                continue
            await _remove_local_copies(env, network.Id)
            removed = [*removed, network.Name]
    return NetworkPruneResponse(removed or None)


async def _inspect_on_node(env: NodeNetworksEnv, ref: str) -> Network:
    network = await inspect(env.engine, ref)
    return env.guard.hide_other_containers(network) if env.guard is not UNRESTRICTED else network


def _get_unrestricted_env(env: NodeNetworksEnv) -> NetworksEnv:
    return dataclasses.replace(env.engine, store=env.engine.store.unfiltered)


async def _has_swarm_network(env: NodeNetworksEnv, name: str) -> bool:
    """Return whether a swarm network with this name is known to exist, in any user's scope."""
    if any(
        record.name == name for record in env.engine.store.unfiltered.all() if record.scope == SWARM
    ):
        return True
    if not name or not is_control_available(env.status()):
        return False
    unrestricted_env = dataclasses.replace(env, principal=None)
    try:
        async with asyncio.timeout(_NAME_CHECK_TIMEOUT_S):
            network: Network = await _call_manager(
                unrestricted_env, "GET", f"/networks/{quote(name, safe='')}", response_type=Network
            )
    except (SkepError, TimeoutError):
        return False
    return network.Name == name


async def _find_local(env: NodeNetworksEnv, ref: str) -> NetworkRecord | None:
    """Return the local-scoped network with this name or id; None if there is none."""
    # A swarm network's name, such as `db`, takes precedence over a prefix of local ids.
    try:
        record = env.engine.store.unfiltered.get(ref)
    except NoSuchNetwork:
        return None
    except AmbiguousPrefix:
        if await _has_swarm_network(env, ref):
            return None
        raise
    is_prefix = ref not in {record.id, record.name}
    if is_prefix and await _has_swarm_network(env, ref):
        return None
    return record if record.scope == LOCAL else None


def _require_manager(env: NodeNetworksEnv) -> None:
    error = get_manager_unavailable_error(env.status())
    if error is not None:
        raise error


async def _call_manager(
    env: NodeNetworksEnv,
    method: str,
    path: str,
    payload: msgspec.Struct | None = None,
    *,
    response_type: Any = None,
) -> Any:
    body = msgspec.json.encode(payload) if payload is not None else b""
    headers = [] if env.principal is None else build_principal_headers(env.principal)
    if body:
        headers += [(b"content-type", b"application/json"), (b"content-length", b"%d" % len(body))]
    target = f"/v{format_version(CURRENT)}{path}".encode()
    response = await fetch(env.manager, ManagerRequest(method.encode(), target, headers, body))
    if method != "GET" and env.on_forwarded is not None:
        env.on_forwarded()
    if response.status == Overloaded.http and (delay := dict(response.headers).get(b"retry-after")):
        raise Overloaded("too many requests", int(delay))
    if response.status >= _FIRST_ERROR_STATUS:
        raise ManagerHttpError(response.status, _parse_error_message(response.body))
    return None if response_type is None else msgspec.json.decode(response.body, type=response_type)


def _parse_error_message(body: bytes) -> str:
    try:
        return str(msgspec.json.decode(body)["message"])
    except (msgspec.MsgspecError, KeyError, TypeError):
        return body.decode(errors="replace")
