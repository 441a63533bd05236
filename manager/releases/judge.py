"""Decide whether a service of a release passes, holds the release back, or fails it.

A symptom of a slot counts only if more slots show one than `max_failure_ratio` tolerates.
A fault of a port or of requests is the release's own, so no share of it is tolerated.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from enum import Enum, auto
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from manager.releases.evidence import (
    Excuse,
    ReleaseEvidence,
    SlotRecord,
    TaskFailure,
    merge_failures,
)
from manager.releases.policies import PhasePolicy, Symptom
from skep.process.printable import sanitize_line
from skep.process.times import HOUR_NS, MINUTE_NS, SECOND_NS

DOUBT_NS: Final = MINUTE_NS
"""How long a single failure holds a release back, at most."""
OUTAGE_DETECTION_NS: Final = 15 * SECOND_NS
"""How long the managers need to notice a lost node, with the default heartbeat."""

_MEMORY_NS: Final = HOUR_NS
_LOOPS: Final = (Symptom.SECOND_FAILURE, Symptom.FAST_LOOP, Symptom.SLOW_LOOP)


class Ruling(Enum):
    """Whether a release may go on, from best to worst."""

    PASS = auto()
    HOLD = auto()
    FAIL = auto()


class Judgment(Struct, frozen=True):
    """A ruling, and its reason.

    failure:    the failures of the slot that the message describes.
    until_ns:   when a hold ends, unless the evidence changes; 0 if only new evidence ends it.
    tolerated:  the keys of the failing slots that `max_failure_ratio` tolerates.
    """

    ruling: Ruling = Ruling.PASS
    symptom: Symptom | None = None
    message: str = ""
    failure: TaskFailure | None = None
    until_ns: int = 0
    tolerated: frozenset[int | str] = frozenset()


def judge(evidence: ReleaseEvidence, policy: PhasePolicy) -> Judgment:
    """Judge one service. Any failure goes before any hold."""
    slots = _judge_slots(evidence, policy)
    judgments = [*_judge_ports(evidence, policy), slots, *_judge_requests(evidence, policy)]
    return replace(max(judgments, key=lambda j: j.ruling.value), tolerated=slots.tolerated)


def is_recent_error(last_ns: int, now_ns: int) -> bool:
    """Return whether requests that last failed at some time count as still failing."""
    return last_ns >= now_ns - OUTAGE_DETECTION_NS


def list_counted_failures(
    slot: SlotRecord, evidence: ReleaseEvidence, policy: PhasePolicy
) -> list[TaskFailure]:
    """Return the failures of a slot that a policy does not excuse."""
    since_ns = max(
        evidence.outage_end_ns if Excuse.OUTAGE in policy.excuses else 0,
        evidence.now_ns - _MEMORY_NS if Excuse.AGE in policy.excuses else 0,
    )
    return [
        failure
        for failure in filter(None, (failure.since(since_ns) for failure in slot.failures))
        if failure.kind in policy.counts
        and policy.excuses.isdisjoint(failure.excuses)
        and not (Excuse.AFTER_MONITOR in policy.excuses and failure.run_ns > evidence.monitor_ns)
    ]


def _judge_slots(evidence: ReleaseEvidence, policy: PhasePolicy) -> Judgment:
    failing: dict[int | str, Judgment] = {}
    holding: dict[int | str, Judgment] = {}
    for slot in evidence.slots:
        if failures := list_counted_failures(slot, evidence, policy):
            if failed := _find_failure(failures, evidence, policy):
                failing[slot.key] = failed
            if held := _find_hold(slot, failures, evidence, policy):
                holding[slot.key] = held
    if _is_too_many(len(failing), evidence, policy):
        return max(failing.values(), key=_rank)
    tolerated = frozenset(failing)
    if holding and _is_too_many(len({*holding, *failing}), evidence, policy):
        until_ns = max(held.until_ns for held in holding.values())
        return replace(max(holding.values(), key=_rank), until_ns=until_ns, tolerated=tolerated)
    return Judgment(tolerated=tolerated)


def _find_failure(
    failures: Sequence[TaskFailure], evidence: ReleaseEvidence, policy: PhasePolicy
) -> Judgment | None:
    """Return the judgment of a slot that has a symptom which fails it."""
    merged = merge_failures(failures)
    shown = {
        Symptom.FAILURE: [failures[0]],
        Symptom.SECOND_FAILURE: [merged] if merged.count > 1 else [],
        Symptom.OUT_OF_MEMORY: [failure for failure in failures if failure.is_out_of_memory],
        Symptom.NO_RESTART: [failure for failure in failures if failure.is_final],
        Symptom.FAST_LOOP: [failure for failure in failures if failure.is_fast_loop],
        Symptom.SLOW_LOOP: [failure for failure in failures if failure.is_slow_loop],
    }
    # A service that this slot needs may be on a node whose loss is not known yet.
    is_early = evidence.now_ns < merged.first_ns + OUTAGE_DETECTION_NS
    if is_early and Excuse.OUTAGE in policy.excuses and not shown[Symptom.OUT_OF_MEMORY]:
        return None
    for symptom, culprits in shown.items():
        if culprits and symptom in policy.fails_on:
            message = _describe(culprits[-1], is_loop=symptom in _LOOPS)
            return Judgment(Ruling.FAIL, symptom, message, culprits[-1])
    return None


def _find_hold(
    slot: SlotRecord,
    failures: Sequence[TaskFailure],
    evidence: ReleaseEvidence,
    policy: PhasePolicy,
) -> Judgment | None:
    """Return the judgment of a slot whose failures are too recent to tell."""
    merged = merge_failures(failures)
    message = _describe(merged, is_loop=merged.count > 1)
    until_ns = merged.last_ns + DOUBT_NS
    if Symptom.RECENT_FAILURE in policy.waits_for and evidence.now_ns < until_ns:
        return Judgment(Ruling.HOLD, Symptom.RECENT_FAILURE, message, merged, until_ns)
    probation_ns = min(max(failure.run_ns for failure in failures), DOUBT_NS)
    until_ns = slot.ready_ns and slot.ready_ns + probation_ns + evidence.monitor_ns
    if Symptom.PROBATION in policy.waits_for and not 0 < until_ns <= evidence.now_ns:
        return Judgment(Ruling.HOLD, Symptom.PROBATION, message, merged, until_ns)
    return None


def _is_too_many(count: int, evidence: ReleaseEvidence, policy: PhasePolicy) -> bool:
    total = evidence.slot_count
    if not count:
        return False
    is_all = not total or (policy.needs_a_slot and count >= total)
    return is_all or count / total > evidence.max_failure_ratio


def _rank(judgment: Judgment) -> tuple[bool, int, str, str]:
    """Prefer the newest failure. A fast loop comes last, since a dependency may yet end it."""
    assert judgment.failure is not None
    failure = judgment.failure
    return judgment.symptom is not Symptom.FAST_LOOP, failure.last_ns, failure.task, failure.error


def _describe(failure: TaskFailure, *, is_loop: bool) -> str:
    subject = "its tasks keep failing" if is_loop else "a task failed"
    return sanitize_line(f"{subject}: {failure.error}")


def _judge_ports(evidence: ReleaseEvidence, policy: PhasePolicy) -> Iterator[Judgment]:
    for fault in evidence.ports:
        is_due, message = 0 < fault.due_ns <= evidence.now_ns, sanitize_line(fault.message)
        if fault.is_proven and Symptom.WRONG_ADDRESS in policy.fails_on:
            ruling = Ruling.FAIL if is_due else Ruling.HOLD
            yield Judgment(ruling, Symptom.WRONG_ADDRESS, message, until_ns=fault.due_ns)
        elif not fault.is_proven and not is_due and Symptom.CLOSED_PORT in policy.waits_for:
            yield Judgment(Ruling.HOLD, Symptom.CLOSED_PORT, message, until_ns=fault.due_ns)


def _judge_requests(evidence: ReleaseEvidence, policy: PhasePolicy) -> Iterator[Judgment]:
    if (errors := evidence.errors) is not None:
        # Errors are reported for a while after their end. A release that has recovered may stay.
        is_ongoing = is_recent_error(errors.last_ns, evidence.now_ns)
        duration_ns = errors.last_ns - errors.since_ns
        if Symptom.ERRORS in policy.fails_on and is_ongoing and duration_ns >= 0:
            yield Judgment(Ruling.FAIL, Symptom.ERRORS, errors.message)
        if Symptom.LASTING_ERRORS in policy.fails_on:
            has_lasted = is_ongoing and duration_ns >= OUTAGE_DETECTION_NS
            ruling = Ruling.FAIL if has_lasted else Ruling.HOLD
            yield Judgment(ruling, Symptom.LASTING_ERRORS, errors.message)
    if Symptom.UNKNOWN_ERRORS in policy.waits_for and evidence.now_ns < evidence.errors_due_ns:
        yield Judgment(Ruling.HOLD, Symptom.UNKNOWN_ERRORS, until_ns=evidence.errors_due_ns)
