"""Rollouts of services, as `skep rollout` shows them."""

from __future__ import annotations

from msgspec import Struct


class RolloutStep(Struct, frozen=True, kw_only=True):
    """A share of new connections in percent; Hold is in nanoseconds, null until promoted."""

    Share: int
    Hold: int | None


class RolloutStatus(Struct, frozen=True, kw_only=True):
    """The status of a rollout. Step counts from 1; Share is the new revision's present part.

    IsHalted: a failure or missing data paused it, not a gate or a user.
    IsOutdated: it is over, and the service has since had an update that started no rollout.
    """

    Service: str
    Strategy: str
    State: str
    Message: str
    Step: int
    Steps: list[RolloutStep]
    Share: int
    StableRevision: int
    NewRevision: int
    Since: str
    StableTasks: int
    NewTasks: int
    IsHalted: bool = False
    IsOutdated: bool = False
