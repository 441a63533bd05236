"""Run checks, and give each a verdict: passed, failed or unknown."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from msgspec import Struct

from manager.monitoring.overview.core.gates import apply_gates
from manager.reporting.finding import FindingCheck, FindingSubject
from skep.api.compatibility import CompatibilityLevel
from skep.api.types.monitoring.overview import Finding, StatusAdvice, StatusCheck
from skep.api.types.monitoring.overview import FindingLevel as Level
from skep.api.types.monitoring.overview import StatusCheckState as State

_WORST_FIRST: Final = (State.FAILED, State.UNKNOWN, State.PASSED)


class Basis(Struct, frozen=True):
    """The evidence on which some checks rest. `age_s` is None if some of it is missing."""

    age_s: float | None
    is_fresh: bool


CURRENT: Final = Basis(0.0, is_fresh=True)
MISSING: Final = Basis(None, is_fresh=False)


class CheckResults:
    """Collects findings and verdicts. Checks with the same name share their worst verdict."""

    def __init__(self, level: CompatibilityLevel, *, may_read_errors: bool) -> None:
        self.findings: list[Finding] = []
        self.advice: list[StatusAdvice] = []
        self.checks: dict[str, StatusCheck] = {}
        self._level = level
        self._may_read_errors = may_read_errors
        self._broken: set[str] = set()

    def run(self, checks: Iterable[tuple[str, FindingCheck]], basis: Basis) -> None:
        """Run checks. A check that raises is unknown, and the others still run."""
        for name, check in checks:
            start = len(self.findings)
            try:
                for finding in check():
                    self._add(finding)
            except Exception as error:
                self.add_error(name, f"{type(error).__name__}: {error}")
            self._record(name, _judge(self.findings[start:], basis), basis)

    def add_error(self, name: str, error: str) -> None:
        """Record that a check could not run."""
        if name in self._broken:
            return
        self._broken.add(name)
        message = f"the check of {name} failed" + (f": {error}" if self._may_read_errors else "")
        self._add(
            FindingSubject("cluster").report_unknown(
                Level.WARNING, "check-failed", message, "journalctl -u skep"
            )
        )
        self._record(name, State.UNKNOWN, MISSING)

    def _add(self, finding: Finding) -> None:
        result = apply_gates(finding, self._level)
        if isinstance(result, Finding):
            self.findings.append(result)
        else:
            self.advice.append(result)

    def _record(self, name: str, state: State, basis: Basis) -> None:
        earlier = self.checks.get(name)
        if earlier is None or _WORST_FIRST.index(state) < _WORST_FIRST.index(earlier.State):
            self.checks[name] = StatusCheck(Name=name, State=state, AgeSeconds=basis.age_s)


def _judge(findings: Sequence[Finding], basis: Basis) -> State:
    problems = [finding for finding in findings if finding.Level in (Level.ERROR, Level.WARNING)]
    if not all(problem.IsUnknown for problem in problems):
        return State.FAILED
    return State.UNKNOWN if problems or not basis.is_fresh else State.PASSED
