"""The reasons in an error of the API, where its HTTP status does not say enough."""

from __future__ import annotations

from enum import StrEnum, auto
from typing import Final

from skep.api.reasons.table import create_parser


class ErrorReason(StrEnum):
    """Why a server has refused a request."""

    NO_ROUTE = auto()
    """The server is too old for the request."""
    UNKNOWN_SORT_KEY = auto()
    NOT_A_MANAGER = auto()
    MANAGER_TIMEOUT = auto()
    MANAGER_CUT_OFF = auto()
    """A manager may not leave, since it does not reach the others."""
    CLONE = auto()
    """Another machine runs as this node."""
    OUT_OF_SEQUENCE = auto()
    """The object has changed since the client read it."""
    NO_SUCH_NODE = auto()
    NO_SUCH_STACK = auto()
    NO_SUCH_TASK = auto()
    NAMES_A_SERVICE = auto()
    """The request needs a container or a task."""
    DEPLOY_IN_PROGRESS = auto()
    BLOCKING_HAZARDS = auto()
    REGISTRY_DENIED = auto()
    """A registry wants a login. Docker's API has no status code for that."""


parse_error_message: Final = create_parser(
    {
        ErrorReason.NO_ROUTE: r"\Apage not found",
        ErrorReason.UNKNOWN_SORT_KEY: "cannot sort by",
        ErrorReason.NOT_A_MANAGER: r"\AThis node is not a swarm manager\. Worker nodes can't",
        ErrorReason.MANAGER_TIMEOUT: r"\Athe manager does not answer\Z",
        ErrorReason.MANAGER_CUT_OFF: "Doing so may lose the consensus",
        ErrorReason.CLONE: r"\Athis machine is a clone",
        ErrorReason.OUT_OF_SEQUENCE: "out of sequence",
        ErrorReason.NO_SUCH_NODE: r"node \S+ not found",
        ErrorReason.NO_SUCH_STACK: r"\Astack \S+ not found\Z",
        ErrorReason.NO_SUCH_TASK: r"\Ano such task",
        ErrorReason.NAMES_A_SERVICE: "it is a service",
        ErrorReason.DEPLOY_IN_PROGRESS: r"\Arevision \d+ of stack \S+ is still ",
        ErrorReason.BLOCKING_HAZARDS: r"\Astack \S+ was not changed, because of blocking hazards",
        ErrorReason.REGISTRY_DENIED: "no basic auth credentials|unauthorized|denied: "
        "|access denied|40[13] [UF]",
    }
)
