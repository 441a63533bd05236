"""Inspect and control a service's canary or blue-green rollout: promote, pause, resume, abort.

A rollout runs stable (old) and canary (new) tasks. Each step sends a share (a percentage) of the
traffic to the canary, and holds it for a set time.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable
from typing import Final

from msgspec.structs import replace

from manager.orchestrator.core.rollout_order import find_rollout_limit
from manager.rollouts.analysis.core.smoke import check_smoke_test_passed
from manager.rollouts.collector import get_rollout_metrics
from manager.rollouts.core.changes import split_canary_and_stable, store_rollout
from manager.rollouts.core.history import get_strategy_name
from manager.rollouts.core.machine import RolloutCommand, apply_command
from manager.rollouts.core.release import check_release
from manager.rollouts.core.waits import describe_with_wait
from manager.rollouts.env import RolloutsEnv
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.rollout import Rollout, RolloutState
from manager.state.objects.service import Service
from manager.state.queries.releases import find_release
from manager.state.queries.rollouts import (
    WAITING_FOR_DEPENDENCY,
    awaits_dependency,
    describe_for_user,
    is_halted,
    is_latest_update,
)
from manager.state.queries.task_state import keeps_running
from manager.state.refs import resolve_service
from skep.api.errors import Conflict, NotFound
from skep.api.labels.table.http import HTTP_TARGET_PORT
from skep.api.types.deploys.rollouts import (
    RolloutCheck,
    RolloutResult,
    RolloutSeries,
    RolloutStatus,
    RolloutStep,
    SideSeries,
)
from skep.process.times import to_api_time

STATE_ID_SCHEMA: Final = 4
"""The first store schema with `StateID`, a precondition for commands that older leaders ignore."""

_STATE_ID_LENGTH: Final = 16


def is_failing(check: RolloutCheck) -> bool:
    """Return whether a check's latest result is a failure."""
    return check.State == "failing"


def compute_state_id(rollout: Rollout, checks: Iterable[RolloutCheck]) -> str:
    """Return an id that changes with each transition and each failure, but not with the metrics.

    Failing checks are hashed too, since a recent or tolerated failure causes no transition.
    """
    failing = sorted(check.Name for check in checks if is_failing(check))
    failures = sorted(rollout.failed_checks.items())
    parts = rollout.canary, rollout.step, rollout.state.value, rollout.since_ns, failures, failing
    return hashlib.sha256(repr(parts).encode()).hexdigest()[:_STATE_ID_LENGTH]


class NoRollout(NotFound):
    """The service has never had a canary or blue-green rollout."""

    def __init__(self, name: str) -> None:
        super().__init__(
            f"service {name} has no rollout: set the label skep.rollout.strategy, then update it"
        )


def inspect_rollout(env: RolloutsEnv, ref: str) -> RolloutStatus:
    """Return the status of a service's last rollout. Errors: NoSuchService, NoRollout."""
    view = env.store.view()
    return _to_api(env, view, resolve_rollout(view, ref))


def list_rollouts(env: RolloutsEnv) -> list[RolloutStatus]:
    """Return the rollouts in progress."""
    view = env.store.view()
    return [_to_api(env, view, rollout) for rollout in view.rollouts if not rollout.is_finished]


def list_rollout_results(env: RolloutsEnv, ref: str) -> list[RolloutResult]:
    """Return the results of a service's past rollouts, newest first. Errors: NoSuchService."""
    view = env.store.view()
    rollout = view.rollouts.get(resolve_service(view.services, ref).id)
    results = [] if rollout is None else rollout.history[::-1]
    if rollout is not None and results and results[0].NewRevision == rollout.canary:
        # The final statistics are stored a moment after the rollout ends.
        metrics = get_rollout_metrics(view, rollout, env.rollout_collector())
        results[0] = replace(results[0], Sides=metrics.sides, Checks=metrics.checks)
    return results


def get_rollout_series(env: RolloutsEnv, ref: str) -> RolloutSeries:
    """Return the traffic series of a service's last rollout; empty if this manager has no data.

    Errors:  NoSuchService.
    """
    view, collector = env.store.view(), env.rollout_collector()
    service = resolve_service(view.services, ref)
    rollout = view.rollouts.get(service.id)
    recorder = None if collector is None else collector.series.get(service.id)
    if rollout is not None and recorder is not None and recorder.revision == rollout.canary:
        return recorder.to_api()
    unit = "requests" if HTTP_TARGET_PORT.is_set(service.spec.Labels) else "connections"
    empty = SideSeries(PerSecond=[], ErrorPercent=[], P50Ms=[], P99Ms=[])
    return RolloutSeries(
        Unit=unit, Times=[], WantedShare=[], MeasuredShare=[], Stable=empty, Canary=empty
    )


async def control_rollout(
    env: RolloutsEnv,
    ref: str,
    command: RolloutCommand,
    revision: int = 0,
    step: int = 0,
    *,
    state_id: str = "",
) -> RolloutStatus:
    """Apply a user's command to a rollout.

    revision, step: the expected current values, or 0 to skip the comparison. These ensure that
    only one of two concurrent promotions succeeds.
    state_id: the expected `StateID`, if any. Unlike the step, it also changes when a check fails.
    Errors:  NoSuchService, NoRollout, InvalidTransition, StaleRollout, UnseenRolloutState,
             SmokeTestIncomplete, ReleaseFailing, Conflict.
    """

    def change(tx: Transaction) -> None:
        rollout = resolve_rollout(tx, ref)
        service = tx.services.require(rollout.id)
        if revision not in (0, rollout.canary):
            is_ambiguous = find_release(tx, service, rollout.canary) is not None
            field = "the service's own revision" if is_ambiguous else "revision"
            raise StaleRollout(field, revision, rollout.canary)
        if step not in (0, rollout.step + 1):
            raise StaleRollout("step", step, rollout.step + 1)
        if state_id:
            checks = get_rollout_metrics(env.store.view(), rollout, env.rollout_collector()).checks
            if state_id != compute_state_id(rollout, checks):
                raise UnseenRolloutState(describe_for_user(tx, service, rollout), checks)
        updated = apply_command(rollout, command, tx.now_ns)
        if updated.step > rollout.step:
            check_smoke_test_passed(tx, rollout)
        if updated.step > rollout.step or updated.state is RolloutState.COMPLETED:
            check_release(tx, rollout, command)
        if updated.state is RolloutState.COMPLETED:
            _check_dependencies(tx, service, rollout)
        store_rollout(tx, updated)

    await env.store.update(change)
    return inspect_rollout(env, ref)


def _check_dependencies(tx: Transaction, service: Service, rollout: Rollout) -> None:
    """Keep the stable tasks for as long as a dependency may still return to its old version."""
    if wait := find_rollout_limit(tx, service, rollout).wait:
        raise Conflict(f"cannot complete the rollout, which {WAITING_FOR_DEPENDENCY} {wait}")


class StaleRollout(Conflict):
    """The rollout has changed since the user saw it."""

    def __init__(self, field: str, expected: int, actual: int) -> None:
        super().__init__(f"the rollout is at {field} {actual}, not {expected}")


class UnseenRolloutState(Conflict):
    """The rollout's state differs from the state that the user last saw."""

    def __init__(self, state: str, checks: list[RolloutCheck]) -> None:
        failures = "".join(f"; {check.Name} is failing" for check in checks if is_failing(check))
        super().__init__(f"the rollout has changed since you looked at it: {state}{failures}")


def resolve_rollout(view: View | Transaction, ref: str) -> Rollout:
    """Return a service's last rollout. Errors: NoSuchService, NoRollout."""
    service = resolve_service(view.services, ref)
    rollout = view.rollouts.get(service.id)
    if rollout is None:
        raise NoRollout(service.spec.Name)
    return rollout


def _to_api(env: RolloutsEnv, view: View, rollout: Rollout) -> RolloutStatus:
    service = view.services.require(rollout.id)
    canary_tasks, stable_tasks = split_canary_and_stable(view, service)
    if rollout.state is RolloutState.ABORTED:  # the spec was reverted, which swaps the roles
        canary_tasks, stable_tasks = stable_tasks, canary_tasks
    metrics = get_rollout_metrics(view, rollout, env.rollout_collector())
    return RolloutStatus(
        Service=service.spec.Name,
        Strategy=get_strategy_name(rollout),
        State=rollout.state,
        Message=describe_with_wait(view, service, rollout),
        Step=rollout.step + 1,
        Steps=[RolloutStep(Share=s.share, Hold=s.hold_ns) for s in rollout.steps],
        Share=rollout.share,
        StableRevision=rollout.stable,
        NewRevision=rollout.canary,
        StableRelease=find_release(view, service, rollout.stable),
        NewRelease=find_release(view, service, rollout.canary),
        Since=to_api_time(rollout.since_ns),
        StableTasks=sum(map(keeps_running, stable_tasks)),
        NewTasks=sum(map(keeps_running, canary_tasks)),
        IsHalted=is_halted(rollout),
        FollowsDependency=awaits_dependency(rollout),
        IsOutdated=not is_latest_update(service, rollout),
        StateID=compute_state_id(rollout, metrics.checks) if view.schema >= STATE_ID_SCHEMA else "",
        NotificationError=rollout.notify_error,
        Sides=metrics.sides,
        Checks=metrics.checks,
    )
