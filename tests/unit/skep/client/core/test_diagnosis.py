"""The checks of `skep doctor`."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

import pytest

from agent.host.core.disk_space import DiskPurpose, SpaceLevel, describe_space
from skep.api.types.monitoring.overview import Finding, FindingLevel
from skep.client.core.diagnosis import (
    ClusterStatusView,
    MemberStatusView,
    SwarmInfoView,
    diagnose_certificate,
    diagnose_disk,
    diagnose_managers,
    diagnose_node,
    explain_disk_problem,
    is_duplicate,
)

ISSUED = datetime(2026, 1, 1, tzinfo=UTC)
EXPIRES = ISSUED + timedelta(days=90)


def test_healthy_node_has_no_problems() -> None:
    managers = ClusterStatusView(HasQuorum=True, Members=[MemberStatusView("a", IsReachable=True)])

    assert diagnose_disk("/data", 1 << 30) == []
    assert [] == diagnose_node(SwarmInfoView("active")) == diagnose_node(SwarmInfoView("inactive"))
    assert diagnose_managers(managers) == []
    assert diagnose_certificate(ISSUED, EXPIRES, ISSUED + timedelta(days=80)) == []


def test_a_disk_that_is_nearly_full_is_named() -> None:
    assert diagnose_disk("/data", 3 << 20) == ["disk: 3 MiB are free at /data"]


@pytest.mark.parametrize(("path", "is_same"), [("/data", True), ("/data/swarm", False)])
def test_full_disk_is_named_once(path: str, is_same: bool) -> None:
    full = describe_space(path, SpaceLevel.FULL, [DiskPurpose.DATA], None, is_low_on_inodes=False)
    finding = Finding(
        Level=FindingLevel.ERROR,
        Reason=full.reason,
        Kind="node",
        Name="a",
        Message=full.message,
        Command="skep doctor",
    )

    line = explain_disk_problem(diagnose_disk("/data", 0)[0], [finding])

    assert line.startswith("disk: 0 MiB are free at /data")
    assert is_duplicate(finding, [line]) is is_same


@pytest.mark.parametrize(
    ("swarm", "message"),
    [
        (SwarmInfoView("locked"), "docker swarm unlock"),
        (SwarmInfoView("active", Error="the manager ended: disk is full"), "disk is full"),
        (SwarmInfoView("pending"), "no manager has accepted"),
    ],
)
def test_swarm_state_problems_are_reported(swarm: SwarmInfoView, message: str) -> None:
    assert message in diagnose_node(swarm)[0]


def test_unreachable_managers_are_reported() -> None:
    members = [MemberStatusView("a", IsReachable=True), MemberStatusView("b", IsReachable=False)]

    problems = diagnose_managers(ClusterStatusView(HasQuorum=False, Members=members))

    assert "no quorum" in problems[0]
    assert problems[1] == "manager b: it does not answer"


@pytest.mark.parametrize(
    ("now", "message"),
    [
        (ISSUED - timedelta(days=1), "clock"),
        (EXPIRES + timedelta(days=1), "it expired"),
        (EXPIRES - timedelta(days=1), "not renewed in time"),
    ],
)
def test_invalid_or_expiring_certificate_is_reported(now: datetime, message: str) -> None:
    assert message in diagnose_certificate(ISSUED, EXPIRES, now)[0]


def test_short_lived_certificate_is_not_reported_as_expiring() -> None:
    assert (
        diagnose_certificate(ISSUED, ISSUED + timedelta(hours=1), ISSUED + timedelta(minutes=30))
        == []
    )
