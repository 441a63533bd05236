"""The response to GET /nodes/{id}/drain/plan. Not in Docker's API."""

from __future__ import annotations

from enum import StrEnum

from msgspec import Struct, field

from skep.api.types.deploys.hazards import Hazard


class DrainAction(StrEnum):
    """How a task leaves a drained node."""

    START_FIRST = "start-first"
    STOP_FIRST = "stop-first"
    WAIT = "wait"
    """The task stops, and its slot waits for the node that holds its data."""
    NO_NODE = "no-node"
    """The task stops, and its replacement cannot be scheduled on any node."""
    FINISH = "finish"
    """The task belongs to a job, and is allowed to finish."""
    STOP = "stop"
    """The task stops, and needs no replacement."""
    UNKNOWN = "unknown"


class DrainMove(Struct, frozen=True, kw_only=True):
    """A task that leaves a node.

    Step:      the 1-based batch number; tasks in the same batch stop together.
    To:        the node of its replacement, if there is one.
    Action:    a `DrainAction`, typed as a string so that clients accept actions of later releases.
    IsForced:  the task keeps running until the deadline stops it.
    """

    Step: int
    ID: str
    Name: str
    From: str
    To: str = ""
    Action: str
    Reason: str = ""
    IsForced: bool = False


class DrainCopy(Struct, frozen=True, kw_only=True):
    """An image that is in no registry, and that the drain waits for another node to receive."""

    Image: str
    From: str


class DrainPlan(Struct, frozen=True, kw_only=True):
    """A drain's risks and ordered task moves, assuming that all replacement tasks start."""

    Hazards: list[Hazard]
    Moves: list[DrainMove]
    Copies: list[DrainCopy] = field(default_factory=list)
