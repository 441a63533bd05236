"""Decide which rollouts of a stack `skep promote` advances."""

from __future__ import annotations

from collections.abc import Sequence

from skep.api.errors import Conflict
from skep.api.types.deploys.rollouts import RolloutStatus
from skep.api.types.deploys.stacks import StackStatus

_PROMOTABLE_STATES = ("paused", "holding")


def select_promotions(
    stack: str, rollouts: Sequence[RolloutStatus], names: Sequence[str], *, is_full: bool
) -> list[RolloutStatus]:
    """Return the rollouts to promote. Errors: Conflict, before any of them has been promoted."""
    # A rollout that follows another goes first, since the other's promotion would change it.
    rollouts = sorted(rollouts, key=lambda rollout: not rollout.FollowsDependency)
    promotable = [rollout for rollout in rollouts if _may_promote(rollout, is_full=is_full)]
    if names:
        selected = [rollout for rollout in rollouts if rollout.Service in names]
        if missing := sorted({*names} - {rollout.Service for rollout in selected}):
            raise Conflict(f"no rollout is in progress for {', '.join(missing)}")
        obstacles = [rollout for rollout in selected if rollout not in promotable]
    else:
        if not rollouts:
            raise Conflict(f"no rollout is in progress: see `skep stack status {stack}`")
        paused = [rollout for rollout in promotable if rollout.State == "paused"]
        selected = paused if paused and not is_full else promotable
        obstacles = [rollout for rollout in rollouts if rollout.IsHalted or not selected]
    if obstacles:
        lines = [f"{r.Service}: {r.Message}. {_advise(stack, r)}" for r in obstacles]
        raise Conflict("\n  ".join(["nothing was promoted:", *lines]))
    return selected


def _may_promote(rollout: RolloutStatus, *, is_full: bool) -> bool:
    is_waiting = rollout.FollowsDependency and rollout.State == "starting"
    return rollout.State in _PROMOTABLE_STATES or (is_full and is_waiting)


def check_new_tasks(stack: StackStatus, rollouts: Sequence[RolloutStatus]) -> None:
    """Refuse to promote a canary that does not run. Errors: Conflict."""
    # A rollout may still count the tasks of a node that is down, unlike the stack's status.
    down = {service.Name for service in stack.Services if not service.RunningTasks}
    if names := [r.Service for r in rollouts if not r.NewTasks or r.Service in down]:
        raise Conflict(
            f"nothing was promoted: no new task of {', '.join(names)} is running. "
            f"`skep stack ps {stack.Name}` shows the cause"
        )


def _advise(stack: str, rollout: RolloutStatus) -> str:
    name = rollout.Service
    if rollout.IsHalted:
        return (
            f"Run `skep stack rollback {stack}`, try again with `skep rollout resume {name}`, "
            f"or overrule its checks with `skep rollout promote {name}`"
        )
    if rollout.FollowsDependency:
        return "It goes on by itself once that service has caught up"
    if rollout.State == "baking":
        return f"It has all traffic; `skep rollout complete {name}` stops the old tasks now"
    return f"Wait for it with `skep rollout status --until-paused {name}`"
