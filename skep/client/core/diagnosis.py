"""The checks of `skep doctor`: find problems in the status of a daemon and its managers.

The checks return one line of text per problem. A finding is a problem that the server has detected.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from datetime import datetime, timedelta

from msgspec import Struct
from msgspec.structs import replace

from skep.api.path_remedies import REASON_BY_FAULT
from skep.api.types.monitoring.overview import Finding, FindingLevel, Overview
from skep.api.types.swarm import LocalNodeState

_MIN_FREE_BYTES = 1 << 29
# Nodes renew their certificates early. If a certificate is this close to expiry, the node has been
# offline, or its renewals have been rejected, for weeks.
_EXPIRY_MARGIN = timedelta(days=7)
_EXPIRY_MARGIN_FRACTION = 0.15
_FREE_SPACE_TEXT = " MiB are free at "
_OPEN_PORT_HINT = ": start its daemon, or open TCP to "


class SwarmInfoView(Struct, frozen=True):
    """The `Swarm` field of the GET /info response."""

    LocalNodeState: str = ""
    ControlAvailable: bool = False
    Error: str = ""


class SystemInfoView(Struct, frozen=True):
    """The fields of the GET /info response that the checks use."""

    DockerRootDir: str
    Swarm: SwarmInfoView = SwarmInfoView()


class MemberStatusView(Struct, frozen=True):
    """A manager in the GET /cluster/status response."""

    Hostname: str
    IsReachable: bool
    IsStalled: bool = False
    Address: str = ""
    AutoUnlockError: str = ""
    Error: str = ""


class ClusterStatusView(Struct, frozen=True):
    """The fields of the GET /cluster/status response that the checks use."""

    HasQuorum: bool
    Members: Sequence[MemberStatusView]


def diagnose_disk(directory: str, free_bytes: int) -> list[str]:
    """Report low free space on the data root's disk."""
    if free_bytes >= _MIN_FREE_BYTES:
        return []
    return [f"disk: {free_bytes >> 20}{_FREE_SPACE_TEXT}{directory}"]


def diagnose_node(swarm: SwarmInfoView) -> list[str]:
    """Report a locked manager, a swarm error, or a missing session."""
    if swarm.LocalNodeState == LocalNodeState.LOCKED:
        reason = f" ({swarm.Error})" if swarm.Error else ""
        return [f"manager: it is locked{reason}; unlock it with docker swarm unlock"]
    if swarm.Error:
        return [f"swarm: {swarm.Error}"]
    if swarm.LocalNodeState == LocalNodeState.PENDING:
        return ["swarm: no manager has accepted this node's session yet"]
    return []


def diagnose_managers(cluster: ClusterStatusView) -> list[str]:
    """Report unreachable managers, failures of automatic unlocking, and a lost quorum."""
    problems = [
        f"manager {member.Hostname}: {member.Error or 'it does not answer'}"
        + (_OPEN_PORT_HINT + member.Address if member.Address and not member.IsStalled else "")
        for member in cluster.Members
        if not member.IsReachable
    ]
    problems += (
        f"manager {member.Hostname}: it may not unlock itself after a restart: {error}"
        for member in cluster.Members
        if (error := member.AutoUnlockError)
    )
    if not cluster.HasQuorum:
        problems.insert(0, "managers: there is no quorum, nothing can change")
    return problems


def is_tunnel_finding(finding: Finding) -> bool:
    """Return whether a node's finding is about a tunnel to another node."""
    return finding.Reason in REASON_BY_FAULT.values()


def is_duplicate(finding: Finding, problems: Sequence[str]) -> bool:
    """Return whether a node's finding duplicates a problem reported by another probe."""
    if finding.Reason in ("no-session", "manager-stopped"):
        return any(problem.startswith("swarm: ") for problem in problems)
    if finding.Reason == "manager-unreachable":
        addresses = (problem.partition(_OPEN_PORT_HINT)[2] for problem in problems)
        return any(f" {address} " in finding.Message for address in addresses if address)
    return any(finding.Message in problem for problem in problems)


def explain_disk_problem(problem: str, findings: Sequence[Finding]) -> str:
    """Append the node's finding about a disk, if any, to the low-space message for that disk."""
    directory = problem.partition(_FREE_SPACE_TEXT)[2]
    for finding in findings if directory else ():
        if finding.Message.startswith(f"the disk of {directory} "):
            return f"{problem}: {finding.Message}"
    return problem


def format_node_problem(finding: Finding) -> str:
    """Format a finding from the node's own diagnosis as one line."""
    return f"{'network' if is_tunnel_finding(finding) else finding.Reason}: {finding.Message}"


def add_node_problems(overview: Overview, findings: Sequence[Finding]) -> Overview:
    """Add a node's findings to an overview, except those that a missing leader already explains."""
    if any(problem.Reason in ("no-leader", "leader-unreachable") for problem in overview.Problems):
        findings = [f for f in findings if f.Reason not in ("no-session", "manager-unreachable")]
    levels = Counter(finding.Level for finding in findings)
    return replace(
        overview,
        Counts={level: count + levels[level] for level, count in overview.Counts.items()},
        Problems=sorted(
            [*overview.Problems, *findings], key=lambda f: f.Level is not FindingLevel.ERROR
        ),
    )


def diagnose_secrets(overview: Overview) -> list[str]:
    """Report problems with secrets and configs, such as an upcoming expiry."""
    problems = [
        f"{problem.Kind} {problem.Name}: {problem.Message}: run `{problem.Command}`"
        for problem in overview.Problems
        if problem.Kind in ("secret", "config")
    ]
    total = sum(
        overview.Counts.get(level, 0) for level in (FindingLevel.ERROR, FindingLevel.WARNING)
    )
    if total > len(overview.Problems):
        problems.append(f"cluster: it has {total} problems, too many to list: run `skep status`")
    return problems


def diagnose_certificate(not_before: datetime, not_after: datetime, now: datetime) -> list[str]:
    """Report a node certificate that is not yet valid, has expired, or is about to expire."""
    if now < not_before:
        return [
            f"clock: it shows {now:%F %T} UTC, before the node's certificate was issued. If that "
            "time is right, the leader's clock was ahead: do not leave the swarm, since managers "
            "from release 0.5.0 on replace the certificate. Otherwise, set this clock"
        ]
    if now > not_after:
        return [f"certificate: it expired at {not_after:%F %T} UTC"]
    if not_after - now < min(_EXPIRY_MARGIN, (not_after - not_before) * _EXPIRY_MARGIN_FRACTION):
        return [f"certificate: it expires at {not_after:%F %T} UTC, and was not renewed in time"]
    return []
