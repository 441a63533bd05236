"""The remedy for a node that cannot recover by itself: the gentlest way back, and what it deletes.

Errors and findings say only what is wrong. Every advice to demote, remove or replace a node comes
from `describe_remedy`, and tests/integration/cluster/test_remedies.py follows each one.
"""

from __future__ import annotations

import shlex
from enum import Enum, auto
from typing import Final, assert_never

from msgspec import Struct

MAX_REMEDY_LENGTH: Final = 900
"""No remedy is longer, so a report can shorten its cause and keep its remedy whole."""


class NodeFault(Enum):
    """A fault that needs an operator."""

    MANAGER_STATE = auto()  # the manager's state is damaged, or the other managers reject it
    IDENTITY = auto()  # the node is a member, but its key or certificate is unusable
    REMOVED = auto()  # the managers no longer know the node
    EXPIRED = auto()  # the managers renew its expired certificate only with a join token
    CLONE = auto()  # a second machine has the node's identity, and is refused
    DOWN = auto()
    NO_QUORUM = auto()  # the node is a manager, and most managers do not answer it


class NodeFacts(Struct, frozen=True, kw_only=True):
    """What the adviser knows of a node. Each default leads to the more careful advice.

    ref:         the node's id, or its name if that is unique.
    has_quorum:  the other managers are known to have a leader.
    has_homes:   services keep data on the node, or may.
    """

    ref: str
    is_only_manager: bool
    is_manager: bool = True
    has_quorum: bool = False
    has_homes: bool = True


def describe_remedy(fault: NodeFault, node: NodeFacts) -> str:  # noqa: PLR0911 - one for each fault
    """Return what to do about a node's fault, as whole sentences."""
    match fault:
        case NodeFault.NO_QUORUM:
            return _describe_new_cluster(node)
        case NodeFault.DOWN:
            return _describe_removal(node)
        case NodeFault.EXPIRED:
            return _describe_renewal(node)
        case NodeFault.CLONE:
            return _CLONE
        case _ if node.is_only_manager:
            return _RESTORE
        case NodeFault.MANAGER_STATE:
            return _describe_new_manager(node)
        case NodeFault.IDENTITY:
            return f"Put the file back from a backup of this machine. {_describe_new_node(node)}"
        case NodeFault.REMOVED:
            return _describe_rejoin(node)
        case _:
            assert_never(fault)


def append_remedy(cause: str, remedy: str) -> str:
    """Return a message followed by its remedy, which may be empty."""
    return f"{cause.removesuffix('.')}. {remedy}" if remedy else cause


_CLONE: Final = (
    "To make the refused machine a new node, run `skep node add USER@HOST`, or run there the "
    "command that `docker swarm join-token worker` prints. That deletes its copy of the node's "
    "identity and state, but an only manager's stays in its folder swarm-backups, with all "
    "secrets. Its volumes stay, as kept copies if they have a home. To keep it as the "
    'node instead, see "A machine was cloned" in docs/reference/recovery.md'
)
_RESTORE: Final = (
    "It is the only manager, so do not leave the swarm. Put the files of its folder swarm back "
    "from a backup of this machine. Otherwise run `skep cluster restore FILE --key-file KEY` here: "
    "that restarts its tasks, and loses the changes since that backup. Named volumes stay, and "
    "`skep status` then says how to use them again"
)


def _describe_new_manager(node: NodeFacts) -> str:
    ref = shlex.quote(node.ref)
    return (
        f"{_name_other_manager(node)}, run `docker node demote {ref}`, and then `docker node "
        f"promote {ref}`. That deletes only its copy of the cluster's state: its tasks and volumes "
        "stay"
    )


def _describe_new_cluster(node: NodeFacts) -> str:
    return (
        f"If they are lost for good, run `docker swarm init --force-new-cluster` on {node.ref}. "
        "That deletes their votes, and the last changes if only they have them"
    )


def _describe_removal(node: NodeFacts) -> str:
    ref = shlex.quote(node.ref)
    recovery = (
        f"`skep node recover {ref}`, which restores its volumes without the writes since their "
        "last backup or copy, and then "
    )
    return (
        "Bring it back if you can. If it is lost for good, keep it off, and run "
        f"{recovery if node.has_homes else ''}{_list_removal_commands(node)}"
    )


def _list_removal_commands(node: NodeFacts) -> str:
    ref = shlex.quote(node.ref)
    demotion = f"`docker node demote {ref}` and " if node.is_manager else ""
    return f"{demotion}`docker node rm --force {ref}`"


def _describe_renewal(node: NodeFacts) -> str:
    role = "manager" if node.is_manager else "worker"
    return (
        f"To let it return, run the command that `docker swarm join-token {role}` prints on a "
        "manager, on that node and without leaving. It keeps its id and its volumes"
    )


def _describe_new_node(node: NodeFacts) -> str:
    return (
        f"Otherwise it must become a new node. {_name_other_manager(node)}, run "
        f"{_list_removal_commands(node)}. {_describe_rejoin(node)}"
    )


def _describe_rejoin(node: NodeFacts) -> str:
    role = "manager" if node.is_manager else "worker"
    state = ", and moves its manager's state, with all secrets, to the folder swarm-backups"
    homes = ". Named volumes stay, and `skep status` then says how to use them again"
    return (
        "Run `docker swarm leave --force` here, which deletes its tasks with their unnamed "
        f"volumes{state if node.is_manager else ''}. To join again, run the command that `docker "
        f"swarm join-token {role}` prints on a manager{homes if node.has_homes else ''}"
    )


def _name_other_manager(node: NodeFacts) -> str:
    manager = "another manager" if node.is_manager else "a manager"
    return f"On {manager}" if node.has_quorum else f"On {manager} that has a leader"
