"""Canary analysis: build the outcome of one run of a Prometheus check, webhook or smoke test.

An outcome consists of a verdict, which determines whether the current rollout step passes, and a
result, which is displayed in the rollout's status.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from manager.rollouts.analysis.core.results import CheckResult, CheckState
from manager.rollouts.core.checks import evaluate_check
from manager.rollouts.core.machine import Verdict
from manager.state.objects.rollout import Check, Rollout

WEBHOOK: Final = "webhook"
_SMOKE: Final = "smoke"
_PASSED: Final = Verdict()


class CheckOutcome(Struct, frozen=True):
    """One run of a Prometheus check or of the webhook."""

    verdict: Verdict
    result: CheckResult


def result_name(check: Check) -> str:
    """Return the name of a Prometheus check as it appears in the rollout's status."""
    return f"check.{check.name}"


def result_names(rollout: Rollout) -> set[str]:
    """Return the names of a rollout's Prometheus checks and of its webhook."""
    analysis = rollout.analysis
    if analysis is None:
        return set()
    return {*map(result_name, analysis.checks), *([WEBHOOK] if analysis.webhook else [])}


def build_comparison_outcome(check: Check, left: float, right: float) -> CheckOutcome:
    """Return the outcome of a check after both of its queries have returned a value."""
    is_true = evaluate_check(check, left, right)
    message = f"{left:g} {'' if is_true else 'is not '}{check.comparison} {right:g}"
    result = CheckResult(
        name=result_name(check),
        state=CheckState.PASSING if is_true else CheckState.FAILING,
        message=message,
        values={"left": left, "right": right},
    )
    failure = "" if is_true else f"check {check.name} failed: {message}"
    return CheckOutcome(Verdict(failure=failure), result)


def build_webhook_outcome(refusal: str) -> CheckOutcome:
    """Return the outcome of a webhook call; `refusal` is the rejection reason, or empty."""
    if not refusal:
        return CheckOutcome(
            _PASSED, CheckResult(name=WEBHOOK, state=CheckState.PASSING, message="approved")
        )
    result = CheckResult(name=WEBHOOK, state=CheckState.FAILING, message=refusal)
    return CheckOutcome(Verdict(failure=f"the webhook refused: {refusal}"), result)


def build_inconclusive_outcome(name: str, reason: str) -> CheckOutcome:
    """Return the outcome of a check that got no data."""
    return CheckOutcome(
        Verdict(inconclusive=reason),
        CheckResult(name=name, state=CheckState.PENDING, message=reason),
    )


def build_skipped_outcome(name: str, reason: str) -> CheckOutcome:
    """Return the outcome of a check that cannot have data at the current canary weight."""
    return CheckOutcome(
        _PASSED, CheckResult(name=name, state=CheckState.PENDING, message=f"skipped: {reason}")
    )


def build_smoke_result(job: str, verdict: Verdict | None) -> CheckResult:
    """Return the result of a smoke test; its verdict is None while it runs."""
    if verdict is None:
        return CheckResult(name=_SMOKE, state=CheckState.PENDING, message=f"waits for {job}")
    if verdict == _PASSED:
        return CheckResult(name=_SMOKE, state=CheckState.PASSING, message=f"{job} completed")
    state = CheckState.FAILING if verdict.failure else CheckState.PENDING
    return CheckResult(name=_SMOKE, state=state, message=verdict.failure or verdict.inconclusive)


def apply_failure_tolerance(outcome: CheckOutcome, rollout: Rollout) -> CheckOutcome:
    """Apply `max-failed-checks`. A tolerated failure extends the step until the next check."""
    limit = 0 if rollout.analysis is None else rollout.analysis.max_failed_checks
    verdict, result = outcome.verdict, outcome.result
    failures = rollout.failed_checks.get(result.name, 0) + bool(verdict.failure)
    if not limit or not failures:
        return outcome
    note = f" (failures in this step: {failures}, tolerated: {limit})"
    values = {**result.values, "failures": failures, "tolerated": limit}
    result = replace(result, message=result.message + note, values=values)
    if verdict.failure and failures > limit:
        verdict = Verdict(failure=verdict.failure + note)
    elif verdict.failure:
        verdict = Verdict(
            inconclusive=verdict.failure + note, is_pending=True, tolerated=(result.name,)
        )
    return CheckOutcome(verdict, result)


def combine_verdicts(verdicts: Sequence[Verdict]) -> Verdict:
    """Combine the verdicts of several checks into one.

    The first failure takes precedence. Otherwise the result is the first verdict that has not
    passed, if any, and lists the tolerated failures of all checks.
    """
    failed = next((verdict for verdict in verdicts if verdict.failure), None)
    undecided = next((verdict for verdict in verdicts if verdict != _PASSED), _PASSED)
    tolerated = tuple(name for verdict in verdicts for name in verdict.tolerated)
    return failed or replace(undecided, tolerated=tolerated)
