"""The reasons in a node's status."""

from __future__ import annotations

from enum import StrEnum, auto
from typing import Final

from skep.api.reasons.table import create_parser


class NodeReason(StrEnum):
    """Why a node is not ready, or is impaired. Several may apply."""

    LEADER_CHANGED = auto()
    """It has not registered with the new leader yet."""
    DISCONNECTED = auto()
    """It has lost its session without announcing that."""
    UNREACHABLE = auto()
    LOST = auto()
    """It has timed out together with many other nodes."""
    DISK_FAULT = auto()
    """It has a session, but cannot write to its disk."""
    LEFT = auto()
    OVERLOADED = auto()


_NO_SESSION: Final = r"\Athe node has lost its connection to the leader: "
_NO_ANSWER: Final = r"\Athe node does not answer: "
_LOST: Final = r"\Aheartbeat failure on many nodes at once: "

parse_node_message: Final = create_parser(
    {
        NodeReason.LEADER_CHANGED: r'\ANode moved to "unknown" state due to leadership change',
        NodeReason.DISCONNECTED: f"{_NO_SESSION}|{_NO_ANSWER}",
        NodeReason.UNREACHABLE: rf"{_NO_ANSWER}|{_LOST}.*, and get no traffic\Z",
        NodeReason.LOST: _LOST,
        NodeReason.DISK_FAULT: r"\Athe node takes no new tasks for now: its disk ",
        NodeReason.LEFT: r"\Anode left\Z",
        NodeReason.OVERLOADED: r"\Athe node's manager is the leader, and is overloaded",
    }
)
