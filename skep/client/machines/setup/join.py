"""Join one machine to the cluster, so that it either works or is no node.

    record `joining` ─► install ─► join as a paused worker ─► Ready, with its peers ─► active
                                           └───────── otherwise ─► remove the node, and leave

A paused node gets no tasks, so its removal loses nothing. `add.py` promotes the managers later.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from msgspec.structs import replace

from skep.api.errors import SkepError, Unavailable
from skep.api.reasons.errors import ErrorReason, parse_error_message
from skep.api.types.nodes import Node, NodeAvailability
from skep.api.types.swarm import Swarm, SwarmJoinRequest
from skep.client.connection.api_client import ApiClient, ErrorResponse, api_path
from skep.client.machines.conditions import TimedOut
from skep.client.machines.locate import fetch_membership
from skep.client.machines.machine import Machine
from skep.client.machines.packages.files import Package
from skep.client.machines.plan import print_step
from skep.client.machines.record import update_record
from skep.client.machines.setup.core.addresses import build_address_flags
from skep.client.machines.setup.core.hosts import Cluster, Host
from skep.client.machines.setup.core.plan import Placement
from skep.client.machines.setup.install import install_skep, set_joining
from skep.client.machines.setup.nodes import update_node, wait_for_node

_JOIN_TIMEOUT_S: Final = 300.0


def join_cluster(
    api: ApiClient,
    cluster: Cluster,
    machine: Machine,
    placement: Placement,
    package: Package | None,
    timeout_s: float,
) -> str:
    """Make a machine a working node, unless it is one; return the node's id. Errors: SkepError."""
    host, node = placement.host, cluster.find_node(placement.host)
    if node is None:
        set_joining(machine, cluster.id)
    install_skep(machine, cluster, host, package)
    if node is not None and not _is_still_joining(api, cluster, host, node):
        update_node(api, node.ID, host.name)
        wait_for_node(api, cluster, machine, node.ID, timeout_s)
        return node.ID
    try:
        node_id = node.ID if node else _join(api, cluster, machine, placement)
        update_node(api, node_id, host.name, is_joining=True)
        wait_for_node(api, cluster, machine, node_id, timeout_s)
    except SkepError as error:
        reason = error.message if isinstance(error, TimedOut) else f"{host.name}: {error.message}"
        raise SkepError(f"{reason}\n  {_undo_join(api, machine)}") from error
    update_node(api, node_id, host.name, Availability=NodeAvailability.ACTIVE)
    update_record(machine, lambda old: replace(old, was_activated=True))
    return node_id


def _is_still_joining(api: ApiClient, cluster: Cluster, host: Host, node: Node) -> bool:
    """Return whether a node is paused by an unfinished join, rather than by the user."""
    is_paused = node.Spec.Availability == NodeAvailability.PAUSE
    if not is_paused or not cluster.is_unfinished(host) or host.record.was_activated:
        return False
    # The command may have died between the activation and its record.
    return not api.get("/tasks", list[object], query={"filters": {"node": [node.ID]}})


def _join(api: ApiClient, cluster: Cluster, machine: Machine, placement: Placement) -> str:
    print_step(placement.host.name, "joining")
    if cluster.has_stale_membership(placement.host):
        _leave(machine)
    advertise, listen = build_address_flags(placement.host, placement.ip)
    # The token may expire during an installation, and the managers may change.
    managers = (node.ManagerStatus for node in api.get("/nodes", list[Node]))
    request = SwarmJoinRequest(
        ListenAddr=listen,
        AdvertiseAddr=advertise,
        RemoteAddrs=[m.Addr for m in managers if m is not None and m.Reachability == "reachable"],
        JoinToken=api.get("/swarm", Swarm).JoinTokens.Worker,
        Availability=NodeAvailability.PAUSE,
    )
    machine.api.call("POST", "/swarm/join", body=request, timeout_s=_JOIN_TIMEOUT_S)
    return fetch_membership(machine).NodeID


def _undo_join(api: ApiClient, machine: Machine) -> str:
    """Remove a paused node from both sides; return a sentence about the machine's state."""
    try:
        swarm = fetch_membership(machine)
        # In this order, a repeat recognizes the state after any interruption.
        if swarm.NodeID:
            _remove_node(api, swarm.NodeID)
        is_clone = ErrorReason.CLONE in parse_error_message(swarm.Error)
        if swarm.LocalNodeState != "inactive" and not is_clone:
            _leave(machine)
    except SkepError as error:
        return (
            f"The join could not be undone ({error.message}). The node gets no tasks; repeat this "
            "command to continue"
        )
    return (
        "The machine is not part of the cluster. Skep stays installed; repeat this command to try "
        "again"
    )


def _remove_node(api: ApiClient, node_id: str) -> None:
    try:
        node = api.get(api_path("nodes", node_id), Node)
    except ErrorResponse as error:
        if error.http_status == 404:
            return
        raise
    if node.Spec.Availability != NodeAvailability.PAUSE:
        raise Unavailable("another command has activated the node")
    api.call("DELETE", api_path("nodes", node_id), query={"force": 1})


def _leave(machine: Machine) -> None:
    with suppress(ErrorResponse):  # a node that was removed may have left by itself
        machine.api.call("POST", "/swarm/leave", query={"force": 1})
    if fetch_membership(machine).LocalNodeState != "inactive":
        raise Unavailable("its daemon does not leave the swarm")
