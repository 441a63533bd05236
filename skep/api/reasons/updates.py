"""The reasons in the status of a service's update, of a rollout, and of a stack's deploy."""

from __future__ import annotations

import re
from enum import StrEnum, auto
from typing import Final

from skep.api.reasons.table import create_parser


class UpdateReason(StrEnum):
    """The cause of a state that a service's `UpdateStatus` reports."""

    ROLLING_BACK_FAILURE = auto()
    """The managers have begun to roll a failed update back."""
    ROLLED_BACK_ON_REQUEST = auto()
    SCHEDULE_STOPPED = auto()
    ROLLOUT_ENDED = auto()
    BLOCKED = auto()
    """The update cannot proceed."""
    STRANDED = auto()
    """It is blocked because the other nodes cannot reach its new tasks."""
    TASK_WAITS = auto()
    """A new task cannot start yet, and the old tasks keep running."""


class RolloutReason(StrEnum):
    """Why a rollout waits."""

    AWAITING_PROMOTION = auto()
    MANUAL_PAUSE = auto()
    NO_CAPACITY = auto()
    """The service has no replicas, or too few nodes."""
    WAITING_FOR_REQUESTS = auto()
    WAITING_FOR_RELEASE = auto()
    WAITING_FOR_DEPENDENCY = auto()
    TOO_FEW_REQUESTS = auto()
    UNDECIDED_CONNECTIONS = auto()


class DeployReason(StrEnum):
    """Why a stack's deploy has ended early."""

    ABORTED = auto()


_UPDATE_WAIT: Final = re.compile("; (?:blocked|old tasks keep running|replication group): ")

parse_update_message: Final = create_parser(
    {
        UpdateReason.ROLLING_BACK_FAILURE: r"\Aupdate rolled back",
        UpdateReason.ROLLED_BACK_ON_REQUEST: r"\Arollback completed\Z",
        UpdateReason.SCHEDULE_STOPPED: r"\Aschedule stopped: ",
        UpdateReason.ROLLOUT_ENDED: r"\Arollout [a-z]+(: |\Z)",
        UpdateReason.BLOCKED: "; blocked: ",
        UpdateReason.STRANDED: "; blocked: all new tasks are on nodes that are cut off",
        UpdateReason.TASK_WAITS: "; old tasks keep running: ",
    }
)
parse_rollout_reason: Final = create_parser(
    {
        RolloutReason.AWAITING_PROMOTION: r"\Awaits to be promoted",
        RolloutReason.MANUAL_PAUSE: r"\Apaused by hand",
        RolloutReason.NO_CAPACITY: r"\Athe service has no replicas\Z|\Awaits for nodes: ",
        RolloutReason.WAITING_FOR_REQUESTS: r"\Awaits until this step has had",
        RolloutReason.WAITING_FOR_RELEASE: r"\Ais held back by",
        RolloutReason.WAITING_FOR_DEPENDENCY: r"\Afollows a dependency, and waits for ",
        RolloutReason.TOO_FEW_REQUESTS: r"\Athe deadline passed before this step had",
        RolloutReason.UNDECIDED_CONNECTIONS: r"\A[a-z ]+ had enough connections to decide on ",
    }
)
parse_deploy_reason: Final = create_parser({DeployReason.ABORTED: r"\Aaborted by "})


def split_update_message(message: str) -> tuple[str, str]:
    """Return the two texts of an update's message: its state, and its wait or ""."""
    state, *wait = _UPDATE_WAIT.split(message, maxsplit=1)
    return state, "".join(wait)
