"""The labels for the strategy and the steps of canary and blue-green rollouts.

The *share* of a step is its canary weight: the percentage of traffic for the new version.
"""

from __future__ import annotations

import re
from enum import StrEnum
from itertools import pairwise
from typing import Final

from skep.api.labels.row import Access, Label, Prerequisite, Topic, requires_opt_in
from skep.api.labels.value_types import (
    MAX_COUNT,
    ValueType,
    choice,
    duration,
    integer,
    match,
    or_off,
    parse_duration,
    sequence,
)
from skep.api.types.deploys.stacks import NAMESPACE_LABEL

ROLLOUTS: Final = Topic("rollouts", "reference/rollouts.md", "skep.rollout.")
AUTOMATIC_ROLLBACKS: Final = Topic("automatic rollbacks", "reference/stacks.md")

FULL_SHARE: Final = 100
# Sentinel values for the number of canary tasks. The label value `match` keeps that number
# proportional to the canary weight, and `full` starts a full set of replicas.
MATCH_SHARE, FULL_SET = 0, -1

IGNORED_SEPARATORS: Final = "-_/ "
# The spellings of "off" that are stored without being normalized; see `or_off`.
STORED_OFF_WORDS: Final = "off false no none"


class Strategy(StrEnum):
    """The strategy by which an update replaces tasks."""

    ROLLING = "rolling"
    CANARY = "canary"
    BLUE_GREEN = "blue-green"


def _parse_steps(value: str) -> tuple[tuple[int, int | None], ...]:
    """Return the share of each step, with its duration in nanoseconds, or None to pause."""
    steps = tuple(_parse_step(part.strip()) for part in value.lower().rstrip(",").split(","))
    shares = [share for share, _ in steps]
    if any(earlier >= later for earlier, later in pairwise(shares)):
        raise ValueError(f"each share must be larger than the one before: {value}")
    if shares[-1] > FULL_SHARE:
        raise ValueError(f"a share cannot exceed 100: {value}")
    return steps if shares[-1] == FULL_SHARE else (*steps, (FULL_SHARE, None))


def _parse_step(value: str) -> tuple[int, int | None]:
    step = re.fullmatch(r"([0-9]{1,3})\s*+%?\s*+(?::\s*+(.+))?", value)
    if step is None:
        raise ValueError(f"{value!r} is not a step: write 10:5m, 50:pause or 100")
    if step[2] in (None, "pause"):
        return int(step[1]), None
    if (hold_ns := parse_duration(step[2])) is None:
        raise ValueError(f"{step[2]!r} is not a duration: write 90s, 5m or 1h30m")
    return int(step[1]), hold_ns


def _parse_canary_count(value: str) -> int:
    if value.lower() in ("match", "full"):
        return MATCH_SHARE if value.lower() == "match" else FULL_SET
    return integer(1, MAX_COUNT).parse(match("[0-9]+", value)[0][:9])


ROLLOUT_STRATEGY: Final = Label(
    name="skep.rollout.strategy",
    type=choice(Strategy, ignores=IGNORED_SEPARATORS),
    topic=ROLLOUTS,
    since="0.2.0",
    access=Access.USER,
    default="rolling",
    needs=(Prerequisite("a service that is not a job, for canary and blue-green"),),
    help="How an update replaces the tasks. `rolling` is Docker's rolling update; setting it "
    "disables the other rollout labels.",
)
NEEDS_STRATEGY: Final = requires_opt_in(ROLLOUT_STRATEGY, "canary or blue-green")


ROLLOUT_STEPS: Final = Label(
    name="skep.rollout.steps",
    type=sequence("steps such as 10:5m,50:pause,100", _parse_steps),
    topic=ROLLOUTS,
    since="0.2.0",
    access=Access.USER,
    default="10:5m,50:5m,100",
    default_note="for blue-green `100`",
    needs=(NEEDS_STRATEGY,),
    is_public=True,
    help="The percentages of traffic for the new version, each with a duration, or with `pause` "
    "to wait for a promotion.",
)
ROLLOUT_REPLICAS: Final = Label(
    name="skep.rollout.replicas",
    type=ValueType(
        "integer", "match, full or a positive number", _parse_canary_count, 0, ("match", "full")
    ),
    topic=ROLLOUTS,
    since="0.2.0",
    access=Access.USER,
    default="match",
    default_note="for blue-green `full`",
    needs=(NEEDS_STRATEGY,),
    help="The number of new tasks: in proportion to their traffic, a full set, or a fixed number.",
)
ROLLOUT_BAKE: Final = Label(
    name="skep.rollout.bake",
    type=duration(),
    topic=ROLLOUTS,
    since="0.2.0",
    access=Access.USER,
    default="10m",
    default_note="for blue-green `30m`",
    needs=(NEEDS_STRATEGY,),
    help="How long the old tasks are kept after all traffic has moved to the new ones.",
)
ROLLOUT_DEADLINE: Final = Label(
    name="skep.rollout.deadline",
    type=duration(),
    topic=ROLLOUTS,
    since="0.2.0",
    access=Access.USER,
    default="1h",
    needs=(NEEDS_STRATEGY,),
    help="How long a step's tasks may take to become ready, and a smoke test to complete.",
)
ROLLOUT_ON_FAIL: Final = Label(
    name="skep.rollout.on-fail",
    type=choice(("abort", "pause"), ignores=IGNORED_SEPARATORS),
    topic=ROLLOUTS,
    since="0.2.0",
    access=Access.USER,
    default="abort",
    needs=(NEEDS_STRATEGY,),
    help="The action on failure. `pause` keeps the new tasks, without traffic, for inspection.",
)
AUTO_ROLLBACK: Final = Label(
    name="skep.auto-rollback",
    type=or_off(duration("10s", "24h", "10m"), 0),
    topic=AUTOMATIC_ROLLBACKS,
    since="0.4.0",
    access=Access.USER,
    default="off",
    needs=(
        Prerequisite(
            "a stack that `skep stack deploy` deploys",
            lambda labels: NAMESPACE_LABEL in labels,
            is_required=False,
        ),
    ),
    help="How long a release is watched after its deploy. If its tasks crash or its error rate "
    "rises, the whole stack is rolled back. The longest period in the stack applies.",
)
