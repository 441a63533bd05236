"""The rollout's state machine, driven by time, by the tasks' state, and by users.

    STARTING ─ready─► HOLDING ──elapsed──► STARTING (next step) ... ─100 %─► BAKING ─► COMPLETED
        │                │ └─a gate─► PAUSED ─promote─┘                        │
        └────────────────┴──── failure, deadline, abort ───────────────────────┴────► ABORTED

Each step *holds* a *share* (the canary weight) for its duration. A *gate* is a step without a
duration, which waits for manual promotion. The canary tasks keep their traffic at a gate, so they
are still monitored. While *baking*, the canary has all traffic, and the stable tasks keep running.
If there is a smoke test, the first step sends the canary no traffic, and lasts until it passes.
In a stack's deploy, no step ends while another service of the release is failing (release.py).
No step begins, and no bake ends, ahead of a dependency (orchestrator/core/rollout_order.py).
The functions are pure: the leader's loop passes in the task counts, and stores the result.
"""

from __future__ import annotations

from enum import StrEnum

from msgspec import Struct
from msgspec.structs import replace

from manager.orchestrator.core.rollout_order import RolloutLimit
from manager.state.objects.rollout import FULL_SHARE, Rollout, RolloutState
from manager.state.queries import rollouts
from manager.state.queries.rollouts import desired_canaries, is_kept_for_inspection
from skep.api.errors import Conflict
from skep.api.reasons.updates import RolloutReason
from skep.process.printable import sanitize_line

_POLL_INTERVAL_NS = 500_000_000
_ROUTING_POLL_INTERVAL_NS = 20_000_000


class Verdict(Struct, frozen=True, kw_only=True):
    """The result of an analysis. It has passed if all fields have their defaults.

    failure: the reason why the analysis failed.
    inconclusive: the reason why the analysis could not decide, such as missing data.
    is_pending: there is no result yet, and the step continues until there is one.
    is_smoke_test_inconclusive: `inconclusive` refers to the smoke test.
    tolerated: the checks that failed, but are still within `max-failed-checks`.
    """

    failure: str = ""
    inconclusive: str = ""
    is_pending: bool = False
    is_smoke_test_inconclusive: bool = False
    tolerated: tuple[str, ...] = ()


class TaskCounts(Struct, frozen=True, kw_only=True):
    """The state of a service's tasks: the desired replicas, and the ready canary tasks.

    For a global service, both numbers count nodes.
    failure: describes the first failed canary task; "" for none.
    requests: the verdict on the step's requests and connections. It counts when the step ends.
    blocker: describes a failing service of the same release, for which the step's end waits.
    limit: what the service's dependencies demand.
    is_routing_pending: the nodes have not confirmed that they route by the step's share.
    """

    replicas: int
    ready: int
    failure: str = ""
    requests: Verdict = Verdict()
    blocker: str = ""
    limit: RolloutLimit = RolloutLimit()
    is_routing_pending: bool = False


class RolloutCommand(StrEnum):
    """A user's command to a rollout."""

    PROMOTE = "promote"
    """Advance to the next step."""
    PROMOTE_FULL = "promote-full"
    """Skip to the last step."""
    COMPLETE = "complete"
    """Stop the stable tasks immediately, instead of keeping them for a rollback."""
    PAUSE = "pause"
    RESUME = "resume"
    ABORT = "abort"


class InvalidTransition(Conflict):
    """The command is not valid in the rollout's state."""

    def __init__(self, command: RolloutCommand, state: RolloutState) -> None:
        super().__init__(f"cannot {command} a rollout that is {state}")


def advance(rollout: Rollout, counts: TaskCounts, now_ns: int) -> tuple[Rollout, int]:
    """Return the rollout in its next state, and the time at which to evaluate it again.

    A time of 0 means no timer: re-evaluate only when the rollout or its tasks change.
    """
    if not is_monitored(rollout) and rollout.state is not RolloutState.STARTING:
        return rollout, 0
    if failure := counts.limit.failure or counts.failure:
        return _fail(rollout, failure, now_ns), 0
    if counts.limit.is_withdrawn and rollout.share:
        return _withdraw(rollout, now_ns), now_ns
    return _advance_state(rollout, counts, now_ns)


def _advance_state(rollout: Rollout, counts: TaskCounts, now_ns: int) -> tuple[Rollout, int]:
    if rollout.state is RolloutState.PAUSED:
        return _resume_if_enough_requests(rollout, counts.requests, now_ns)
    if rollout.state is RolloutState.BAKING:
        return _advance_baking(rollout, counts, now_ns)
    if not desired_canaries(rollout, counts.replicas) or rollouts.awaits_capacity(rollout):
        return _wait_for_replicas(rollout, counts, now_ns)
    advance_step = _advance_starting if rollout.state is RolloutState.STARTING else _advance_holding
    return advance_step(rollout, counts, now_ns)


def _withdraw(rollout: Rollout, now_ns: int) -> Rollout:
    """Return the traffic to the stable tasks. The step starts again, unless it needs a user."""
    if rollouts.is_paused_manually(rollout) or rollouts.is_halted(rollout):
        return replace(rollout, share=0)
    return _enter_state(rollout, RolloutState.STARTING, now_ns, share=0)


def _wait_for_dependency(rollout: Rollout, wait: str, now_ns: int) -> tuple[Rollout, int]:
    reason = sanitize_line(f"{rollouts.WAITING_FOR_DEPENDENCY} {wait}")
    waiting = rollout if reason == rollout.reason else replace(rollout, reason=reason)
    return waiting, now_ns + _POLL_INTERVAL_NS


def _resume_if_enough_requests(
    rollout: Rollout, verdict: Verdict, now_ns: int
) -> tuple[Rollout, int]:
    """Resume a rollout that was paused for lack of traffic, once enough requests have arrived.

    This applies only with `resume=auto`.
    """
    if not rollouts.has_too_few_requests(rollout) or not _auto_resumes(rollout):
        return rollout, 0
    if verdict.inconclusive or verdict.is_pending:
        return rollout, now_ns + _POLL_INTERVAL_NS
    return _enter_state(rollout, RolloutState.STARTING, now_ns), now_ns


def _auto_resumes(rollout: Rollout) -> bool:
    return rollout.analysis is not None and rollout.analysis.resumes


def _wait_for_replicas(rollout: Rollout, counts: TaskCounts, now_ns: int) -> tuple[Rollout, int]:
    """Wait while no canary task can run; otherwise an untested version would pass its steps."""
    if desired_canaries(rollout, counts.replicas):
        return _enter_state(rollout, RolloutState.STARTING, now_ns), now_ns  # reset the deadline
    if rollouts.awaits_capacity(rollout):
        return rollout, 0
    reason = rollouts.NO_NODES if rollout.is_global else rollouts.NO_REPLICAS
    return _enter_state(rollout, RolloutState.STARTING, now_ns, reason=reason), 0


def is_monitored(rollout: Rollout) -> bool:
    """Return whether the rollout is holding, baking, or paused for a reason other than failure."""
    if rollout.state is RolloutState.PAUSED:
        return not is_kept_for_inspection(rollout)
    return rollout.state in (RolloutState.HOLDING, RolloutState.BAKING)


def may_fail_on_checks(rollout: Rollout) -> bool:
    """Return whether a failed check can fail the rollout in its current state.

    This is true while it is monitored, and while a step is starting if the canary has traffic.
    """
    return is_monitored(rollout) or (rollout.state is RolloutState.STARTING and rollout.share > 0)


def needs_smoke_test(rollout: Rollout) -> bool:
    """Return whether the first step's smoke test has yet to pass; resuming requires a new run."""
    has_test = rollout.analysis is not None and bool(rollout.analysis.smoke)
    has_passed = rollout.checked_ns > 0 and rollout.checked_ns >= rollout.attempt_started_ns
    return has_test and rollout.step == 0 and not has_passed


def awaits_only_routing(rollout: Rollout, counts: TaskCounts) -> bool:
    """Return whether a gate has its tasks and its share, so that the nodes can confirm them."""
    has_tasks = counts.ready >= desired_canaries(rollout, counts.replicas)
    return has_tasks and _is_starting_with_gates_share(rollout)


def _is_starting_with_gates_share(rollout: Rollout) -> bool:
    return (
        rollout.state is RolloutState.STARTING
        and _is_at_gate(rollout)
        and rollout.share == rollout.steps[rollout.step].share
    )


def _advance_starting(rollout: Rollout, counts: TaskCounts, now_ns: int) -> tuple[Rollout, int]:
    if counts.limit.wait:
        return _wait_for_dependency(rollout, counts.limit.wait, now_ns)
    if rollouts.awaits_dependency(rollout):
        return _enter_state(rollout, RolloutState.STARTING, now_ns), now_ns  # reset the deadline
    if counts.ready >= desired_canaries(rollout, counts.replicas):
        step = rollout.steps[rollout.step]
        if counts.is_routing_pending and _is_at_gate(rollout):
            # Users test the canary as soon as it is paused, so their requests must reach it.
            routed = rollout if rollout.share == step.share else replace(rollout, share=step.share)
            return routed, now_ns + _ROUTING_POLL_INTERVAL_NS
        reason = rollouts.SMOKE_TEST if needs_smoke_test(rollout) and not step.hold_ns else ""
        holding = _enter_state(
            rollout, RolloutState.HOLDING, now_ns, share=step.share, reason=reason
        )
        return advance(holding, counts, now_ns)
    due_ns = rollout.since_ns + rollout.deadline_ns
    if now_ns < due_ns:
        return _increase_global_share(rollout, counts), due_ns
    desired = desired_canaries(rollout, counts.replicas)
    reason = f"only {counts.ready} of {desired} new tasks became ready in time"
    return _fail(rollout, reason, now_ns), 0


def _increase_global_share(rollout: Rollout, counts: TaskCounts) -> Rollout:
    """Raise the canary weight of a global service as nodes switch to the canary version.

    Otherwise the remaining stable nodes would be overloaded.
    """
    share = min(FULL_SHARE * counts.ready // counts.replicas, rollout.steps[rollout.step].share)
    return replace(rollout, share=share) if rollout.is_global and share > rollout.share else rollout


def apply_analysis(rollout: Rollout, verdict: Verdict, now_ns: int) -> Rollout:
    """Apply the verdict of an analysis, and return the updated rollout.

    A failure takes effect immediately. Success and missing data are evaluated only at the end of a
    step, because canary tasks have no metrics at first. At a gate or a manual pause, missing data
    is added to the reason that the user sees.
    """
    if verdict.failure and may_fail_on_checks(rollout):
        return _fail(rollout, verdict.failure, now_ns)
    if verdict.tolerated and may_fail_on_checks(rollout):
        counts = {name: rollout.failed_checks.get(name, 0) + 1 for name in verdict.tolerated}
        rollout = replace(rollout, failed_checks=rollout.failed_checks | counts)
    if not is_monitored(rollout):
        return rollout
    if rollout.state is RolloutState.PAUSED:
        return _apply_analysis_while_paused(rollout, verdict, now_ns)
    if now_ns < _step_end_ns(rollout) or verdict.is_pending:
        return _wait_for_recovery(rollout, verdict.tolerated, now_ns)
    if verdict.inconclusive and (verdict.is_smoke_test_inconclusive or not _is_at_gate(rollout)):
        return _enter_state(rollout, RolloutState.PAUSED, now_ns, reason=verdict.inconclusive)
    return replace(rollout, checked_ns=now_ns)


def _wait_for_recovery(rollout: Rollout, checks: tuple[str, ...], now_ns: int) -> Rollout:
    """Hold an elapsed step for checks with a tolerated failure, even if they passed at its end."""
    end_ns = _step_end_ns(rollout)
    if not checks or now_ns < end_ns:
        return rollout
    reason = rollout.reason or f"waits for {' and '.join(checks)} to pass"
    return replace(rollout, checked_ns=min(rollout.checked_ns, end_ns - 1), reason=reason)


def _apply_analysis_while_paused(rollout: Rollout, verdict: Verdict, now_ns: int) -> Rollout:
    if rollouts.is_planned_pause(rollout):
        reason = rollouts.format_pause_reason(rollout, verdict.inconclusive)
        return rollout if reason == rollout.reason else replace(rollout, reason=reason)
    should_resume = _auto_resumes(rollout) and not rollouts.has_too_few_requests(rollout)
    if should_resume and verdict == Verdict():
        # Restart the step, as `resume` does: the period without data was not evaluated.
        return _enter_state(rollout, RolloutState.STARTING, now_ns)
    return rollout


def _is_at_gate(rollout: Rollout) -> bool:
    step = rollout.steps[rollout.step]
    return step.hold_ns is None and step.share < FULL_SHARE


def _step_end_ns(rollout: Rollout) -> int:
    """Return the time at which the current step or the bake period ends."""
    if rollout.state is RolloutState.BAKING:
        return rollout.since_ns + rollout.bake_ns
    return rollout.since_ns + (rollout.steps[rollout.step].hold_ns or 0)


def _awaits_analysis(rollout: Rollout) -> bool:
    """Return whether the final analysis of the step is still missing."""
    is_required = rollout.analysis is not None and rollout.analysis.is_required
    return is_required and rollout.checked_ns < _step_end_ns(rollout)


def _advance_baking(rollout: Rollout, counts: TaskCounts, now_ns: int) -> tuple[Rollout, int]:
    due_ns = _step_end_ns(rollout)
    if now_ns < due_ns:
        return rollout, due_ns
    if transition := _extend_step(rollout, counts, now_ns):
        return transition
    if _awaits_analysis(rollout):
        return rollout, 0  # wait until the analysis has a result
    if counts.limit.wait:
        return _wait_for_dependency(rollout, counts.limit.wait, now_ns)
    return _enter_state(rollout, RolloutState.COMPLETED, now_ns), 0


def _advance_holding(rollout: Rollout, counts: TaskCounts, now_ns: int) -> tuple[Rollout, int]:
    if counts.ready == 0 < desired_canaries(rollout, counts.replicas):
        return _enter_state(rollout, RolloutState.STARTING, now_ns), now_ns  # the step starts again
    step = rollout.steps[rollout.step]
    if step.share >= FULL_SHARE:
        return _enter_state(rollout, RolloutState.BAKING, now_ns), now_ns + rollout.bake_ns
    if needs_smoke_test(rollout):
        return _wait_for_smoke_test(rollout, now_ns)
    if step.hold_ns is None:
        return _enter_state(rollout, RolloutState.PAUSED, now_ns, reason=_gate_reason(rollout)), 0
    due_ns = _step_end_ns(rollout)
    if now_ns < due_ns:
        return rollout, due_ns
    next_rollout = (
        rollout if _awaits_analysis(rollout) else _start_step(rollout, rollout.step + 1, now_ns)
    )
    return _extend_step(rollout, counts, now_ns) or (next_rollout, 0)


def has_step_elapsed(rollout: Rollout, now_ns: int) -> bool:
    """Return whether a timed step, or the bake time, has elapsed."""
    if rollouts.has_too_few_requests(rollout):
        return True
    step = rollout.steps[rollout.step]
    is_timed = (
        rollout.state is RolloutState.HOLDING
        and step.hold_ns is not None
        and step.share < FULL_SHARE
    )
    return (is_timed or rollout.state is RolloutState.BAKING) and now_ns >= _step_end_ns(rollout)


def _extend_step(rollout: Rollout, counts: TaskCounts, now_ns: int) -> tuple[Rollout, int] | None:
    """Extend a step that has elapsed, for its release or its requests; None if it may end."""
    if counts.blocker and not counts.requests.failure:
        reason = sanitize_line(f"{rollouts.WAITING_FOR_RELEASE} {counts.blocker}")
        waiting = rollout if reason == rollout.reason else replace(rollout, reason=reason)
        return waiting, now_ns + _POLL_INTERVAL_NS
    if RolloutReason.WAITING_FOR_RELEASE in rollout.wait_reasons:
        return replace(rollout, reason=""), 0
    return _wait_for_requests(rollout, counts.requests, now_ns)


def _wait_for_requests(
    rollout: Rollout, verdict: Verdict, now_ns: int
) -> tuple[Rollout, int] | None:
    """Extend a step until the canary has had enough traffic to judge it; None if it may end."""
    if verdict.failure:
        return _fail(rollout, verdict.failure, now_ns), 0
    if verdict.is_pending:
        return rollout, now_ns + _POLL_INTERVAL_NS
    if verdict.inconclusive and now_ns >= _step_end_ns(rollout) + rollout.deadline_ns:
        reason = f"{rollouts.TOO_FEW_REQUESTS} {verdict.inconclusive}"
        return _enter_state(rollout, RolloutState.PAUSED, now_ns, reason=reason), 0
    if verdict.inconclusive:
        reason = f"{rollouts.WAITING_FOR_REQUESTS} {verdict.inconclusive}"
        waiting = rollout if reason == rollout.reason else replace(rollout, reason=reason)
        return waiting, now_ns + _POLL_INTERVAL_NS
    if RolloutReason.WAITING_FOR_REQUESTS in rollout.wait_reasons and _awaits_analysis(rollout):
        return replace(rollout, reason=""), 0
    return None


def _wait_for_smoke_test(rollout: Rollout, now_ns: int) -> tuple[Rollout, int]:
    due_ns = _step_end_ns(rollout) + rollout.deadline_ns
    if now_ns < due_ns:
        return rollout, due_ns
    return _fail(rollout, "the smoke test did not complete in time", now_ns), 0


def _gate_reason(rollout: Rollout) -> str:
    analysis = rollout.analysis
    has_checks = analysis is not None and bool(analysis.checks or analysis.webhook)
    return (
        f"{rollouts.AWAITING_PROMOTION}; its checks have no result yet"
        if has_checks
        else rollouts.AWAITING_PROMOTION
    )


def apply_command(rollout: Rollout, command: RolloutCommand, now_ns: int) -> Rollout:
    """Apply a user's command, and return the updated rollout. Errors: InvalidTransition."""
    state, last_step = rollout.state, len(rollout.steps) - 1
    match command:
        case RolloutCommand.ABORT if not rollout.is_finished:
            return _enter_state(
                rollout, RolloutState.ABORTED, now_ns, share=0, reason="aborted by hand"
            )
        case RolloutCommand.PAUSE if state in (RolloutState.STARTING, RolloutState.HOLDING):
            return _enter_state(rollout, RolloutState.PAUSED, now_ns, reason=rollouts.MANUAL_PAUSE)
        case RolloutCommand.RESUME if state is RolloutState.PAUSED:
            return replace(
                _enter_state(rollout, RolloutState.STARTING, now_ns),
                attempt_started_ns=now_ns,
                failed_checks={},
            )
        case RolloutCommand.PROMOTE | RolloutCommand.PROMOTE_FULL if _may_promote(rollout, command):
            next_step = min(rollout.step + 1, last_step)
            step = last_step if command is RolloutCommand.PROMOTE_FULL else next_step
            return replace(_start_step(rollout, step, now_ns), attempt_started_ns=now_ns)
        case RolloutCommand.COMPLETE if state is RolloutState.BAKING or (
            state is RolloutState.PAUSED and rollout.share == FULL_SHARE
        ):
            return _enter_state(rollout, RolloutState.COMPLETED, now_ns)
        case RolloutCommand.COMPLETE if rollouts.awaits_capacity(rollout):
            return _enter_state(rollout, RolloutState.COMPLETED, now_ns)
        case _:
            raise InvalidTransition(command, state)


def _may_promote(rollout: Rollout, command: RolloutCommand) -> bool:
    if rollout.state is RolloutState.STARTING and rollouts.awaits_dependency(rollout):
        return command is RolloutCommand.PROMOTE_FULL  # the last step waits too
    # A script may promote as soon as it sees a gate's share, before the nodes have confirmed it.
    has_share = rollout.share > 0 and _is_starting_with_gates_share(rollout)
    return has_share or rollout.state in (RolloutState.HOLDING, RolloutState.PAUSED)


def _start_step(rollout: Rollout, step: int, now_ns: int) -> Rollout:
    return replace(
        _enter_state(rollout, RolloutState.STARTING, now_ns), step=step, failed_checks={}
    )


def _fail(rollout: Rollout, reason: str, now_ns: int) -> Rollout:
    """Shift all traffic back to the stable tasks, then abort (or pause, if `on-fail=pause`)."""
    state = RolloutState.PAUSED if rollout.pauses_on_failure else RolloutState.ABORTED
    return _enter_state(rollout, state, now_ns, share=0, reason=reason)


def _enter_state(
    rollout: Rollout,
    state: RolloutState,
    now_ns: int,
    *,
    share: int | None = None,
    reason: str = "",
) -> Rollout:
    return replace(
        rollout,
        state=state,
        since_ns=now_ns,
        share=rollout.share if share is None else share,
        reason=sanitize_line(reason),
    )
