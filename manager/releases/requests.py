"""Collect the evidence about the requests that follow a change, such as a rollback."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from manager.releases.evidence import ReleaseEvidence
from manager.releases.judge import is_recent_error
from manager.reporting.traffic_verdicts import TrafficProblem, TrafficVerdicts
from skep.api.types.monitoring.overview import FindingLevel
from skep.process.times import MINUTE_NS, SECOND_NS

DETECTION_NS: Final = 20 * SECOND_NS
"""Enough for the leader to notice that all requests fail, at about one request a second."""
START_TOLERANCE_NS: Final = 5 * SECOND_NS
"""A problem's start is an estimate, which may precede a change whose first task fails at once."""
REPORT_DELAY_NS: Final = 7 * SECOND_NS
"""Enough for every gateway's next report, with the default heartbeat."""


def find_present_problem(
    verdicts: TrafficVerdicts, service_id: str, now_ns: int
) -> TrafficProblem | None:
    """Return a service's errors, even if `skep status` still takes them for a burst."""
    errors = (p for p in verdicts.problems.get(service_id, ()) if p.level is FindingLevel.ERROR)
    ongoing = (problem for problem in errors if is_recent_error(problem.last_ns, now_ns))
    return next(ongoing, verdicts.error_bursts.get(service_id))


def count_requests_after(
    evidence: ReleaseEvidence, end_ns: int, service_id: str, verdicts: TrafficVerdicts
) -> ReleaseEvidence:
    """Count only the requests after a change's end, since it may have ended the earlier errors.

    A service with traffic is undecided until their first report, and longer if that has an error.
    """
    errors = evidence.errors and replace(evidence.errors, since_ns=end_ns)
    heard_ns = max(verdicts.last_request_ns.get(service_id, 0), errors.last_ns if errors else 0)
    if verdicts.is_warming_up or verdicts.last_error_ns.get(service_id, 0) > end_ns:
        due_ns = end_ns + DETECTION_NS
    else:
        due_ns = end_ns + REPORT_DELAY_NS if end_ns - MINUTE_NS < heard_ns <= end_ns else 0
    return replace(evidence, errors=errors, errors_due_ns=due_ns)
