"""A cluster as an upgrade sees it, in fields that all releases report."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from msgspec import Struct

from skep.api.errors import InvalidArgument, NotFound
from skep.api.types.nodes import Node, NodeState
from skep.api.types.services import Service
from skep.client.machines.upgrade.core.groups import GroupTasks

ALIASES_FILE: Final = "/run/skep-upgrade-aliases.json"
"""The result of `list_aliases` on a node, for the standby that the new package starts."""


class Member(Struct, frozen=True):
    """A manager in the response of GET /cluster/status."""

    NodeID: str
    IsReachable: bool = True
    IsVoter: bool = True
    Lag: int = 0
    Version: str = ""


class RaftStatus(Struct, frozen=True):
    """The response of GET /cluster/status."""

    LeaderID: str = ""
    HasQuorum: bool = False
    Members: Sequence[Member] = ()


class Cluster(Struct, frozen=True):
    """The nodes and managers. `changes` describes each update or deploy in progress."""

    nodes: Sequence[Node]
    raft: RaftStatus
    changes: Sequence[str] = ()
    groups: Sequence[GroupTasks] = ()

    def find_node(self, node_id: str) -> Node | None:
        """Return a node; None if it has been removed."""
        return next((node for node in self.nodes if node_id == node.ID), None)

    def find_member(self, node_id: str) -> Member | None:
        """Return a node's manager; None for a worker."""
        return next((member for member in self.raft.Members if member.NodeID == node_id), None)


def get_name(node: Node) -> str:
    """Return the name by which messages call a node."""
    return node.Description.Hostname or node.ID


def get_version(node: Node) -> str:
    """Return the version that a node has last reported to the managers."""
    return node.Description.Engine.EngineVersion.partition(" ")[0]


def is_ready(node: Node) -> bool:
    """Return whether a node has a session with the leader."""
    return node.Status.State == NodeState.READY


def resolve_node(nodes: Sequence[Node], ref: str) -> Node:
    """Return the node with this id, name or prefix of an id. Errors: NotFound, InvalidArgument."""
    matches = [node for node in nodes if ref in (node.ID, get_name(node))] or [
        node for node in nodes if ref and node.ID.startswith(ref)
    ]
    if not matches:
        raise NotFound(f"the cluster has no node {ref!r}: `skep node ls` lists the nodes")
    if len(matches) > 1:
        raise InvalidArgument(f"{ref} names several nodes: use the id that `skep node ls` shows")
    return matches[0]


def list_aliases(services: Iterable[Service]) -> dict[str, list[str]]:
    """Return the names and aliases of services, by network id."""
    aliases: dict[str, list[str]] = {}
    for spec in (service.Spec for service in services):
        for network in spec.TaskTemplate.Networks:
            aliases.setdefault(network.Target, []).extend([spec.Name, *network.Aliases])
    return aliases
