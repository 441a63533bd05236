"""One command tells an operator what is wrong with a node."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta

import pytest

from agent.core.diagnosis import (
    ReportedCluster,
    ReportedManager,
    ReportedSwarm,
    diagnose_certificate,
    diagnose_disk,
    diagnose_managers,
    diagnose_node,
)

MADE = datetime(2026, 1, 1, tzinfo=UTC)
ENDS = MADE + timedelta(days=90)


def test_a_node_that_is_well_has_no_troubles() -> None:
    managers = ReportedCluster(HasQuorum=True, Members=[ReportedManager("a", IsReachable=True)])

    assert [] == diagnose_disk("/data", 1 << 30)
    assert [] == diagnose_node(ReportedSwarm("active")) == diagnose_node(ReportedSwarm("inactive"))
    assert [] == diagnose_managers(managers)
    assert [] == diagnose_certificate(MADE, ENDS, MADE + timedelta(days=80))


def test_a_disk_that_is_nearly_full_is_named() -> None:
    assert ["disk: 3 MiB are free at /data"] == diagnose_disk("/data", 3 << 20)


@pytest.mark.parametrize(
    ("swarm", "words"),
    [
        (ReportedSwarm("locked"), "docker swarm unlock"),
        (ReportedSwarm("active", Error="the manager ended: disk is full"), "disk is full"),
        (ReportedSwarm("pending"), "no manager has accepted"),
    ],
)
def test_a_node_says_what_keeps_it_from_its_swarm(swarm: ReportedSwarm, words: str) -> None:
    assert words in diagnose_node(swarm)[0]


def test_managers_that_do_not_answer_are_named() -> None:
    members = [ReportedManager("a", IsReachable=True), ReportedManager("b", IsReachable=False)]

    found = diagnose_managers(ReportedCluster(HasQuorum=False, Members=members))

    assert "no quorum" in found[0]
    assert "manager b: it does not answer" == found[1]


@pytest.mark.parametrize(
    ("now", "words"),
    [
        (MADE - timedelta(days=1), "clock"),
        (ENDS + timedelta(days=1), "it expired"),
        (ENDS - timedelta(days=1), "not renewed in time"),
    ],
)
def test_a_certificate_outside_its_days_is_told(now: datetime, words: str) -> None:
    assert words in diagnose_certificate(MADE, ENDS, now)[0]


def test_an_hours_certificate_is_not_old_from_the_start() -> None:
    assert [] == diagnose_certificate(MADE, MADE + timedelta(hours=1), MADE + timedelta(minutes=30))
