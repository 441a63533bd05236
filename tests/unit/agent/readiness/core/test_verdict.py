"""The comparison of a new task's ports with the baseline."""

import pytest

from agent.readiness.core.verdict import find_regression
from skep.api.types.deploys.readiness import PortReport, PortState, ReadinessCheck, ReadinessReport

BASELINE = ReadinessReport(Ports=tuple(PortReport(port, PortState.LISTENS) for port in (80, 81)))
CLOSED, LOOPBACK = PortReport(80, PortState.CLOSED), PortReport(81, PortState.LOOPBACK)


@pytest.mark.parametrize(("wait_s", "regression"), [(60, None), (61, CLOSED), (None, CLOSED)])
def test_closed_ports_pass_after_their_wait(wait_s, regression):
    check = ReadinessCheck(baseline=BASELINE, closed_wait_s=wait_s)

    assert find_regression(check, ReadinessReport(), 60) == regression


@pytest.mark.parametrize(
    ("report", "regression"),
    [(ReadinessReport(Ports=(LOOPBACK,)), LOOPBACK), (ReadinessReport(OtherPorts=(90,)), CLOSED)],
)
def test_wrong_address_or_port_never_passes(report, regression):
    check = ReadinessCheck(baseline=BASELINE, closed_wait_s=30)

    assert find_regression(check, report, 60) == regression
