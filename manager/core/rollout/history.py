"""The results of a service's past rollouts, stored in its latest `Rollout` object."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from api.types.rollouts import RolloutCheck, RolloutResult, RolloutSide
from manager.core.objects.revision import Revision
from manager.core.objects.rollout import Rollout
from manager.core.revisions import revisions_of
from manager.core.store.additions import FIELDS
from manager.core.store.transaction import Transaction
from process.times import to_api_time

MAX_RESULTS: Final = 10


def with_result(tx: Transaction, ended: Rollout) -> Rollout:
    """Append an ended rollout's result to its history. The leader adds the metrics later."""
    if tx.schema < FIELDS[Rollout]["history"]:
        return ended
    revisions = {revision.number: revision for revision in revisions_of(tx, ended.id)}
    canary = revisions.get(ended.canary)
    result = RolloutResult(
        Strategy=get_strategy_name(ended),
        State=ended.state.value,
        Reason=ended.reason,
        Step=ended.step + 1,
        StepCount=len(ended.steps),
        StableRevision=ended.stable,
        NewRevision=ended.canary,
        StableImage=_image(revisions.get(ended.stable)),
        NewImage=_image(canary),
        StartedAt=to_api_time(ended.since_ns if canary is None else canary.meta.created_ns),
        EndedAt=to_api_time(ended.since_ns),
    )
    return replace(ended, history=[*ended.history, result][-MAX_RESULTS:])


def store_metrics(
    tx: Transaction, ended: Rollout, sides: list[RolloutSide], checks: list[RolloutCheck]
) -> None:
    """Add the final metrics to an ended rollout's result, even if a new rollout has started."""
    current = tx.rollouts.get(ended.id)
    if current is None:
        return
    history = [
        replace(result, Sides=sides, Checks=checks)
        if result.NewRevision == ended.canary and not (result.Sides or result.Checks)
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
    """Return the strategy as the label spells it."""
    return "blue-green" if rollout.is_blue_green else "canary"


def _image(revision: Revision | None) -> str:
    container = None if revision is None else revision.spec.TaskTemplate.ContainerSpec
    return "" if container is None else container.Image
