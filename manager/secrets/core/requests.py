"""Judge the requests to the services that have taken a version of a secret or config."""

from __future__ import annotations

from manager.orchestrator.core.reload_progress import get_ready_ns
from manager.releases.evidence import ReleaseEvidence, RequestErrors
from manager.releases.judge import Ruling, judge
from manager.releases.policies import RESULT
from manager.releases.requests import START_TOLERANCE_NS, count_requests_after, find_present_problem
from manager.reporting.traffic_verdicts import TrafficVerdicts
from manager.secrets.core.password_rotation import list_carrying_secrets
from manager.state.core.query import View
from manager.state.objects.config import Config
from manager.state.objects.secret import Secret
from manager.state.queries.secret_versions import get_current_since_ns
from manager.state.queries.targets import is_target
from skep.api.types.deploys.contents import RotationErrors
from skep.api.types.deploys.stacks import FailingService


def assess_requests(
    view: View, version: Secret | Config, verdicts: TrafficVerdicts, now_ns: int
) -> RotationErrors:
    """Return the services whose errors began with a rotation, and have outlasted it."""
    since_ns = get_current_since_ns(version)
    ids = [version.id, *(secret.id for secret in list_carrying_secrets(view, version))]
    end_times_ns: dict[str, int] = {}
    for task in filter(is_target, (t for id_ in ids for t in view.tasks.by(content=id_))):
        if (ready_ns := get_ready_ns(task)) >= since_ns:
            end_times_ns[task.service_id] = max(ready_ns, end_times_ns.get(task.service_id, 0))
    failing, is_undecided = [], False
    for service in filter(None, map(view.services.get, sorted(end_times_ns))):
        problem = find_present_problem(verdicts, service.id, now_ns)
        if problem is not None and problem.started_ns < since_ns - START_TOLERANCE_NS:
            continue
        evidence = ReleaseEvidence(now_ns=now_ns)
        if problem is not None:
            errors = RequestErrors(message=problem.message, last_ns=problem.last_ns)
            evidence = ReleaseEvidence(now_ns=now_ns, errors=errors)
        evidence = count_requests_after(evidence, end_times_ns[service.id], service.id, verdicts)
        judgment = judge(evidence, RESULT)
        if judgment.ruling is Ruling.FAIL:
            failing.append(FailingService(Name=service.spec.Name, Message=judgment.message))
        is_undecided |= judgment.ruling is Ruling.HOLD
    return RotationErrors(Services=failing, IsUndecided=is_undecided)
