"""Networks for this node's clients: the node's own and, on a manager, the cluster's."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any, TypeVar
from urllib.parse import quote

import msgspec
from msgspec import UNSET
from msgspec.structs import replace

from agent.core.swarm_status import SwarmStatus, has_control, manager_unavailable_error
from agent.ports.manager_api import ManagerClient, ManagerRequest, fetch
from api.errors import Forbidden, NoSuchNetwork, SkepError
from api.filters import Filters, passes_label_filters
from api.labels import check_network_labels
from api.node_networks import NODE_NETWORKS
from api.types.networks import (
    Network,
    NetworkCreateRequest,
    NetworkCreateResponse,
    NetworkPruneResponse,
)
from api.versions import CURRENT, spell
from engine.core.networks.network_filters import matches
from engine.networks.create import NetworkExists, create
from engine.networks.env import NetworksEnv
from engine.networks.inspect import inspect
from engine.networks.list import list_networks
from engine.networks.prune import prune
from engine.networks.record import LOCAL, SWARM, NetworkRecord
from engine.networks.remove import remove
from engine.overlay.env import OverlayEnv

T = TypeVar("T")

_NETWORKS = list[Network]
_OVERLAY = "overlay"
_OK = 300
# Creating a node's own network must not wait for managers without a leader.
_NAME_CHECK_S = 1.0


class ManagerRefused(SkepError):
    """The local manager refused the request; status and message are its own."""

    def __init__(self, status: int, message: str) -> None:
        super().__init__(message)
        self.http = status  # type: ignore[misc]  # each refusal has its own


class ScopeDowngrade(Forbidden):
    """An overlay network always belongs to the cluster."""

    def __init__(self) -> None:
        super().__init__("cannot downgrade network scope for overlay networks")


@dataclass(frozen=True, slots=True)
class NodeNetworks:
    """The engine's networks and the local manager's; call `wait_for_status` before `status`."""

    engine: NetworksEnv
    overlay: OverlayEnv
    status: Callable[[], SwarmStatus]
    wait_for_status: Callable[[], Awaitable[None]]
    manager: ManagerClient


async def list_all(env: NodeNetworks, wanted: Filters) -> list[Network]:
    """Return the matching networks of node and cluster. Errors: InvalidFilter."""
    own = await list_networks(env.engine, wanted)
    if not has_control(env.status()):
        return own
    cluster = await _ask(env, "GET", "/networks", kind=_NETWORKS)
    kinds = set(wanted.get("type", ()))
    is_dangling = wanted.flag("dangling")
    shown = [
        each
        for each in cluster
        if matches(each, wanted)
        and (not kinds or "custom" in kinds)
        and (is_dangling is None or is_dangling == (not env.engine.store.sandboxes_on(each.Id)))
    ]
    return [*(each for each in own if each.Scope != SWARM), *shown]


async def inspect_any(env: NodeNetworks, ref: str, *, scope: str, is_verbose: bool) -> Network:
    """Return a network; one of the cluster with its containers on this node.

    `scope` is "local", "swarm" or "" for any. Predefined networks match "swarm" too, since services
    can use them.
    Errors:  NoSuchNetwork, AmbiguousPrefix, AmbiguousRef.
    """
    own = _own(env, ref)
    if own is not None and (scope in {"", LOCAL} or own.name in NODE_NETWORKS):
        return await inspect(env.engine, own.id)
    if scope == LOCAL:
        raise NoSuchNetwork(ref)
    if not has_control(env.status()):
        found = await inspect(env.engine, ref)
        if found.Scope != SWARM:
            raise NoSuchNetwork(ref)
        return found
    path = f"/networks/{quote(ref, safe='')}?verbose={str(is_verbose).lower()}"
    try:
        shown: Network = await _ask(env, "GET", path, kind=Network)
    except ManagerRefused as error:
        if error.http != NoSuchNetwork.http:
            raise
        raise NoSuchNetwork(ref) from error
    here = env.engine.store.find(shown.Id)
    containers = (await inspect(env.engine, here.id)).Containers if here else {}
    return replace(shown, Containers={} if containers is UNSET else containers)


async def create_any(env: NodeNetworks, wanted: NetworkCreateRequest) -> NetworkCreateResponse:
    """Create a network of this node or, for overlays, of the cluster.

    Errors:  those of engine and manager; the reason why this node has no manager; ScopeDowngrade;
             NetworkExists, also if the other kind of network has the name.
    """
    if wanted.ConfigOnly or (wanted.Driver != _OVERLAY and wanted.Scope != SWARM):
        if await _has_cluster_name(env, wanted.Name):
            raise NetworkExists(wanted.Name)
        warning = check_network_labels(wanted)
        created = await create(env.engine, wanted)
        return replace(created, Warning="; ".join(filter(None, (created.Warning, warning))))
    if wanted.Scope == LOCAL:
        raise ScopeDowngrade
    _check_control(env)
    if any(each.name == wanted.Name for each in env.engine.store.all() if each.scope == LOCAL):
        raise NetworkExists(wanted.Name)
    made: NetworkCreateResponse = await _ask(
        env, "POST", "/networks/create", wanted, kind=NetworkCreateResponse
    )
    return made


async def remove_any(env: NodeNetworks, ref: str) -> None:
    """Remove a network of this node or of the cluster. Errors: as `create_any`."""
    own = _own(env, ref)
    if own is not None:
        await remove(env.engine, own.id)
        return
    if not has_control(env.status()):
        if (record := env.engine.store.find(ref)) is None or record.scope == LOCAL:
            raise NoSuchNetwork(ref)
        _check_control(env)
    await _ask(env, "DELETE", f"/networks/{quote(ref, safe='')}")


async def prune_all(env: NodeNetworks, wanted: Filters, in_use: set[str]) -> NetworkPruneResponse:
    """Remove the unused networks of node and cluster.

    Errors:  InvalidFilter, InvalidArgument (until), Internal.
    """
    removed = (await prune(env.engine, wanted, in_use)).NetworksDeleted or []
    if has_control(env.status()) and not wanted.get("until", ()):
        for network in await _ask(env, "GET", "/networks", kind=_NETWORKS):
            if network.Ingress or not passes_label_filters(network.Labels, wanted):
                continue
            try:
                await _ask(env, "DELETE", f"/networks/{network.Id}")
            except ManagerRefused:
                continue
            removed = [*removed, network.Name]
    return NetworkPruneResponse(removed or None)


async def _has_cluster_name(env: NodeNetworks, name: str) -> bool:
    """Return whether a network of the cluster is known to have this name."""
    if any(each.name == name for each in env.engine.store.all() if each.scope == SWARM):
        return True
    if not name or not has_control(env.status()):
        return False
    try:
        async with asyncio.timeout(_NAME_CHECK_S):
            found: Network = await _ask(
                env, "GET", f"/networks/{quote(name, safe='')}", kind=Network
            )
    except (SkepError, TimeoutError):
        return False
    return found.Name == name


def _own(env: NodeNetworks, ref: str) -> NetworkRecord | None:
    """Return one of the node's own networks; the manager serves the cluster's."""
    try:
        record = env.engine.store.get(ref)
    except NoSuchNetwork:
        return None
    return record if record.scope == LOCAL else None


def _check_control(env: NodeNetworks) -> None:
    refused = manager_unavailable_error(env.status())
    if refused is not None:
        raise refused


async def _ask(
    env: NodeNetworks,
    method: str,
    path: str,
    content: msgspec.Struct | None = None,
    *,
    kind: Any = None,
) -> Any:
    body = msgspec.json.encode(content) if content is not None else b""
    headers = [(b"content-type", b"application/json"), (b"content-length", b"%d" % len(body))]
    target = f"/v{spell(CURRENT)}{path}".encode()
    reply = await fetch(
        env.manager, ManagerRequest(method.encode(), target, headers if body else (), body)
    )
    if reply.status >= _OK:
        raise ManagerRefused(reply.status, _words(reply.body))
    return msgspec.json.decode(reply.body, type=kind) if kind is not None else None


def _words(body: bytes) -> str:
    try:
        return str(msgspec.json.decode(body)["message"])
    except (msgspec.MsgspecError, KeyError, TypeError):
        return body.decode(errors="replace")
