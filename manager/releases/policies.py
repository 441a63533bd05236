"""The table of policies: one row for each phase of a release. The manual's table comes from it."""

from __future__ import annotations

from enum import Enum
from typing import Final

from msgspec import Struct
from msgspec.structs import replace

from manager.releases.evidence import Excuse, FailureKind


class Symptom(Enum):
    """The reason for a verdict. The values are the manual's words."""

    # Of a slot, in the order in which a message prefers them
    FAILURE = "one failure"
    SECOND_FAILURE = "a second failure"
    OUT_OF_MEMORY = "a kill for lack of memory"
    NO_RESTART = "a failure without a restart"
    FAST_LOOP = "three early exits in a row"
    SLOW_LOOP = "three crashes in a row"
    RECENT_FAILURE = "a minute after a failure"
    PROBATION = "a replacement to outlast the crashed task"
    # Of ports
    WRONG_ADDRESS = "a listener on a wrong address"
    CLOSED_PORT = "a port to open"
    # Of requests
    ERRORS = "failing requests"
    LASTING_ERRORS = "requests that fail for 15 s"
    UNKNOWN_ERRORS = "the results of requests"


class PhasePolicy(Struct, frozen=True, kw_only=True):
    """How the judge weighs the evidence in one phase.

    counts, excuses:  a failure counts if it has one of these kinds, and none of these excuses.
    fails_on:         the symptoms that fail the release. While one is unconfirmed, it holds it.
    waits_for:        the symptoms that only hold the release.
    needs_a_slot:     `max_failure_ratio` never tolerates the failure of all slots.
    """

    phase: str
    counts: frozenset[FailureKind] = frozenset()
    excuses: frozenset[Excuse] = frozenset()
    fails_on: frozenset[Symptom]
    waits_for: frozenset[Symptom] = frozenset()
    needs_a_slot: bool = False

    def without(self, *symptoms: Symptom) -> PhasePolicy:
        """Return a policy that ignores some symptoms."""
        fails_on, waits_for = self.fails_on - {*symptoms}, self.waits_for - {*symptoms}
        return replace(self, fails_on=fails_on, waits_for=waits_for)


UPDATE: Final = PhasePolicy(
    phase="a rolling update, as in Docker",
    counts=frozenset(FailureKind),
    excuses=frozenset({Excuse.AFTER_MONITOR}),
    fails_on=frozenset({Symptom.FAILURE}),
)
CANARY: Final = PhasePolicy(
    phase="a canary",
    counts=frozenset({FailureKind.CRASH, FailureKind.REJECTION}),
    excuses=frozenset({Excuse.NODE, Excuse.LOCKOUT}),
    fails_on=frozenset({Symptom.FAILURE}),
)
START: Final = PhasePolicy(
    phase="a deploy, until the service is ready",
    counts=frozenset(FailureKind),
    excuses=frozenset({Excuse.NODE}),
    fails_on=frozenset({Symptom.NO_RESTART, Symptom.FAST_LOOP}),
    needs_a_slot=True,
)
DEPLOY: Final = PhasePolicy(
    phase="a deploy, until its end",
    counts=frozenset({FailureKind.CRASH}),
    excuses=frozenset({Excuse.NODE, Excuse.KNOWN, Excuse.OLD_TASK}),
    fails_on=frozenset({Symptom.SLOW_LOOP, Symptom.WRONG_ADDRESS}),
    waits_for=frozenset({Symptom.PROBATION, Symptom.CLOSED_PORT}),
)
BESIDE_CANARY: Final = PhasePolicy(
    phase="a deploy, during another service's canary",
    counts=frozenset({FailureKind.CRASH}),
    excuses=frozenset({Excuse.NODE, Excuse.FULL_DISK, Excuse.KNOWN, Excuse.OUTAGE, Excuse.AGE}),
    fails_on=frozenset({Symptom.SECOND_FAILURE, Symptom.OUT_OF_MEMORY, Symptom.NO_RESTART}),
    waits_for=frozenset({Symptom.RECENT_FAILURE}),
)
RESULT: Final = PhasePolicy(
    phase="the exit code of a deploy, a rollback or a rotation",
    fails_on=frozenset({Symptom.ERRORS}),
    waits_for=frozenset({Symptom.UNKNOWN_ERRORS}),
)
WATCH: Final = replace(
    BESIDE_CANARY,
    phase="a watch period",
    fails_on=BESIDE_CANARY.fails_on | {Symptom.LASTING_ERRORS},
)

POLICIES: Final = (UPDATE, CANARY, START, DEPLOY, BESIDE_CANARY, RESULT, WATCH)
