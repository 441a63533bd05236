"""The response to GET /nodes/{id}/drain/plan. Not in Docker's API."""

from __future__ import annotations

from enum import StrEnum

from msgspec import Struct

from skep.api.types.hazards import Hazard


class DrainAction(StrEnum):
    """How a task leaves a drained node."""

    START_FIRST = "start-first"
    STOP_FIRST = "stop-first"
    WAIT = "wait"
    """It stops, and its slot waits for the node that has its data."""
    NO_NODE = "no-node"
    """It stops, and no node can take its replacement."""
    FINISH = "finish"
    """It belongs to a job, and may complete."""
    STOP = "stop"
    """It stops, and needs no replacement."""
    UNKNOWN = "unknown"


class DrainMove(Struct, frozen=True, kw_only=True):
    """A task that leaves a node.

    Step:      from 1; tasks with the same number stop together.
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


class DrainPlan(Struct, frozen=True, kw_only=True):
    """The effects of a drain if all new tasks start: its hazards, and its moves in their order."""

    Hazards: list[Hazard]
    Moves: list[DrainMove]
