"""The results of a service's past rollouts, stored in its latest `Rollout` object."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from manager.state.core.additions import FIELDS
from manager.state.core.transaction import Transaction
from manager.state.objects.rollout import Rollout
from manager.state.objects.service import Revision
from manager.state.queries.revisions import revisions_of
from skep.api.types.deploys.rollouts import RolloutCheck, RolloutResult, RolloutSide
from skep.process.times import to_api_time

MAX_RESULTS: Final = 10


def with_result(tx: Transaction, rollout: Rollout) -> Rollout:
    """Append an ended rollout's result to its history. The leader adds the metrics later."""
    if tx.schema < FIELDS[Rollout]["history"]:
        return rollout
    revisions = {revision.number: revision for revision in revisions_of(tx, rollout.id)}
    canary = revisions.get(rollout.canary)
    result = RolloutResult(
        Strategy=get_strategy_name(rollout),
        State=rollout.state.value,
        Reason=rollout.reason,
        Step=rollout.step + 1,
        StepCount=len(rollout.steps),
        StableRevision=rollout.stable,
        NewRevision=rollout.canary,
        StableImage=_image(revisions.get(rollout.stable)),
        NewImage=_image(canary),
        StartedAt=to_api_time(rollout.since_ns if canary is None else canary.meta.created_ns),
        EndedAt=to_api_time(rollout.since_ns),
    )
    return replace(rollout, history=[*rollout.history, result][-MAX_RESULTS:])


def store_metrics(
    tx: Transaction, rollout: Rollout, sides: list[RolloutSide], checks: list[RolloutCheck]
) -> None:
    """Add the final metrics to an ended rollout's result, even if a new rollout has started."""
    current = tx.rollouts.get(rollout.id)
    if current is None:
        return
    history = [
        replace(result, Sides=sides, Checks=checks)
        if result.NewRevision == rollout.canary and not (result.Sides or result.Checks)
        else result
        for result in current.history
    ]
    if history != current.history:
        tx.rollouts.update(replace(current, history=history))


def find_result(rollout: Rollout) -> RolloutResult | None:
    """Return the stored result of this rollout, if it has ended."""
    return next(
        (result for result in rollout.history if result.NewRevision == rollout.canary), None
    )


def get_strategy_name(rollout: Rollout) -> str:
    """Return the strategy of a rollout, as written in `skep.rollout.strategy`."""
    return "blue-green" if rollout.is_blue_green else "canary"


def _image(revision: Revision | None) -> str:
    container = None if revision is None else revision.spec.TaskTemplate.ContainerSpec
    return "" if container is None else container.Image
