"""Find the machine of a node, and check that it is that node."""

from __future__ import annotations

from typing import Any

from msgspec import Struct

from skep.api.errors import Conflict, InvalidArgument, NotFound
from skep.api.labels.table.cluster import SSH_DESTINATION
from skep.api.types.cluster.machines import JOINING_LABEL
from skep.api.types.nodes import Node
from skep.api.types.swarm import SwarmInfo
from skep.client.connection.api_client import ApiClient, api_path
from skep.client.machines.connections import Connector
from skep.client.machines.core.destination import Destination, parse_destination
from skep.client.machines.machine import Machine


class _Info(Struct, frozen=True):
    Swarm: SwarmInfo = SwarmInfo()


def fetch_membership(machine: Machine) -> SwarmInfo:
    """Return the swarm membership of a machine's daemon. Errors: Unavailable without a daemon."""
    return fetch_swarm_info(machine.api)


def fetch_swarm_info(api: ApiClient) -> SwarmInfo:
    """Return the swarm membership of any daemon."""
    return api.get("/info", _Info).Swarm


def find_destination(node: Node) -> Destination | None:
    """Return the destination in a node's label, if it has one. Errors: InvalidArgument."""
    if not (text := node.Spec.Labels.get(SSH_DESTINATION.name)):
        return None
    try:
        return parse_destination(text)
    except InvalidArgument as error:
        raise InvalidArgument(
            f"the label {SSH_DESTINATION} of {node.Description.Hostname or node.ID} is invalid: "
            f"{error.message}"
        ) from None


def open_node(connector: Connector, node: Node, destination: Destination | None = None) -> Machine:
    """Open the machine of a node: at `destination`, or else at the one in its label.

    Errors:  NotFound without a destination; Conflict if another machine answers; Unavailable if
             the machine or its daemon does not answer.
    """
    name = node.Description.Hostname or node.ID
    if (destination := destination or find_destination(node)) is None:
        raise NotFound(
            f"the ssh destination of {name} is unknown: set it with "
            f"`docker node update --label-add {SSH_DESTINATION}=USER@HOST {name}`"
        )
    machine = connector.open(destination)
    if (node_id := fetch_membership(machine).NodeID) != node.ID:
        identity = f"the node {node_id}" if node_id else "in no swarm"
        raise Conflict(
            f"the machine at {destination} is not {name} ({node.ID}): it is {identity}. Check "
            f"the destination, and the node's label {SSH_DESTINATION}"
        )
    return machine


def set_destination(
    api: ApiClient, node_id: str, destination: str, is_joining: bool = False, /, **fields: str
) -> None:
    """Set a node's ssh destination and fields of its spec, and mark or unmark it as joining."""
    node = api.get(api_path("nodes", node_id), dict[str, Any])
    labels = {**(node["Spec"].get("Labels") or {}), SSH_DESTINATION.name: destination}
    if is_joining:
        labels[JOINING_LABEL] = "true"
    else:
        labels.pop(JOINING_LABEL, None)
    if (spec := {**node["Spec"], **fields, "Labels": labels}) != node["Spec"]:
        query = {"version": node["Version"]["Index"]}
        api.call("POST", api_path("nodes", node_id, "update"), query=query, body=spec)
