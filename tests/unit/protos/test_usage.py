"""Usage reports survive the conversion to a heartbeat and back."""

from __future__ import annotations

import pytest

from protos.skep.v1.dispatcher_pb2 import HeartbeatRequest
from protos.usage import from_wire, to_wire
from skep.api.types.monitoring.usage import Usage, UsageReport, UsageSample

SAMPLE = UsageSample(Usage(0.5, 1 << 40, 3, 4), 4.5)


@pytest.mark.parametrize(
    "report", [None, UsageReport(), UsageReport(node=SAMPLE, tasks={"t": SAMPLE}, age_s=0.25)]
)
def test_absent_empty_and_full_reports_stay_distinct(report: UsageReport | None) -> None:
    data = HeartbeatRequest(usage=to_wire(report)).SerializeToString()

    assert from_wire(HeartbeatRequest.FromString(data)) == report
