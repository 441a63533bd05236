"""The latest result of each check of a rollout. The leader keeps them in memory."""

from __future__ import annotations

from collections.abc import Collection
from enum import StrEnum
from math import isfinite

from msgspec import Struct, field
from msgspec.structs import replace

from manager.state.objects.rollout import Rollout
from skep.process.printable import sanitize_line


class CheckState(StrEnum):
    """The state of a check. A pending check has too little data, or has not run yet.

    An undecided check has bad results, but too few to fail. It holds the step.
    """

    PENDING = "pending"
    PASSING = "passing"
    UNDECIDED = "undecided"
    FAILING = "failing"


class CheckResult(Struct, frozen=True, kw_only=True):
    """The latest result of one check. `message` describes the metrics in `values`.

    name: unique in a rollout, such as `webhook`, `smoke` or `check.errors`.
    """

    name: str
    state: CheckState
    message: str = ""
    values: dict[str, float] = field(default_factory=dict)


class CheckResultCache:
    """The results of each service's latest rollout, for one term of leadership."""

    def __init__(self) -> None:
        # Maps each service id to the canary revision and the results by check name.
        self._results: dict[str, tuple[int, dict[str, CheckResult]]] = {}

    def record(self, rollout: Rollout, result: CheckResult) -> None:
        """Store the latest result of a check.

        The caller must record a failure here before it commits the verdict to the store.
        """
        revision, results = self._results.get(rollout.id, (0, {}))
        if rollout.canary < revision:
            return  # a late result of a superseded rollout
        if rollout.canary > revision:
            results = {}
            self._results[rollout.id] = rollout.canary, results
        # Drop infinite and NaN values, which JSON cannot represent.
        values = {name: float(value) for name, value in result.values.items() if isfinite(value)}
        results[result.name] = replace(result, message=sanitize_line(result.message), values=values)

    def discard(self, rollout: Rollout, name: str) -> None:
        """Remove the result of a check that the service no longer has."""
        self._get_results(rollout).pop(name, None)

    def results(self, rollout: Rollout) -> list[CheckResult]:
        """Return a rollout's results, in the order in which they were first recorded."""
        return [*self._get_results(rollout).values()]

    def retain(self, service_ids: Collection[str]) -> None:
        """Drop the results of all services except these."""
        self._results = {key: self._results[key] for key in self._results if key in service_ids}

    def _get_results(self, rollout: Rollout) -> dict[str, CheckResult]:
        revision, results = self._results.get(rollout.id, (0, {}))
        return results if revision == rollout.canary else {}
