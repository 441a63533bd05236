"""Build the overview that `skep status` shows: run all checks, and sort and limit the findings."""

from __future__ import annotations

import re
from typing import Final

from msgspec.structs import replace

from manager.data.status.core.findings import list_advice
from manager.monitoring.overview.core.causes import mark_causes
from manager.monitoring.overview.core.checklist import run_checks
from manager.monitoring.overview.core.cluster import (
    advise_on_quorum,
)
from manager.monitoring.overview.core.observations import Observations
from manager.monitoring.overview.core.replication import list_group_statuses
from manager.orchestrator.data_loss.core.hazards import list_cluster_risks
from manager.state.core.query import View
from manager.state.queries.compatibility import get_level, is_change_disabled
from skep.api.behavior_changes.v0_4 import SUGGESTED_COMMANDS
from skep.api.behavior_changes.v0_5 import GROUPED_FINDINGS
from skep.api.compatibility import NEWEST_LEVEL
from skep.api.types.monitoring.overview import Finding, Overview
from skep.api.types.monitoring.overview import FindingLevel as Level

MAX_FINDINGS: Final = 100
"""The maximum length of each list in the overview."""
_DOCKER_VERBS: Final = re.compile("^skep (?=node ls|service ps|service logs)")
_LEVELS: Final = tuple(Level)
_KINDS: Final = (
    *("cluster", "node", "network", "stack", "service", "secret", "config", "gateway"),
    *("volume", "repository"),
)


def build_overview(view: View, observed: Observations, now_ns: int) -> Overview:
    """Return the cluster's problems and the changes in progress."""
    results = run_checks(view, observed, get_level(view), now_ns)
    findings = _arrange(view, results.findings)
    counts = {level: sum(finding.Level is level for finding in findings) for level in Level}
    problem_count = counts[Level.ERROR] + counts[Level.WARNING]
    quorum_advice = (
        advise_on_quorum(view, observed.voters) if observed.has_cluster_wide_access else []
    )
    return Overview(
        IsStale=not observed.has_leader,
        Nodes=len(view.nodes),
        Services=sum(not service.is_removed for service in view.services.scan()),
        Counts=counts,
        Problems=findings[:problem_count][:MAX_FINDINGS],
        Changes=findings[problem_count:][:MAX_FINDINGS],
        Hazards=list_cluster_risks(view)[:MAX_FINDINGS],
        Advice=[*results.advice[:MAX_FINDINGS], *quorum_advice, *list_advice(view)],
        Checks=[*results.checks.values()],
        Groups=list_group_statuses(view, observed.lags, is_stale=not observed.has_leader)[
            :MAX_FINDINGS
        ],
        IsGrouped=not is_change_disabled(view, GROUPED_FINDINGS),
    )


def list_findings(view: View, observed: Observations, now_ns: int) -> list[Finding]:
    """Return all findings for notifications, the most severe first, and without their gates."""
    return _arrange(view, run_checks(view, observed, NEWEST_LEVEL, now_ns).findings)


def _arrange(view: View, findings: list[Finding]) -> list[Finding]:
    findings = sorted(
        mark_causes(view, findings),
        key=lambda f: (_LEVELS.index(f.Level), _KINDS.index(f.Kind), f.Name),
    )
    if is_change_disabled(view, SUGGESTED_COMMANDS):
        findings = [replace(f, Command=_DOCKER_VERBS.sub("docker ", f.Command)) for f in findings]
    return findings
