"""Traffic reports in heartbeats."""

import pytest

from protos.skep.v1.dispatcher_pb2 import HeartbeatRequest
from protos.traffic import from_wire, to_wire
from skep.api.types.monitoring.traffic import MAX_REPORT_ROWS, TaskTraffic, TrafficReport
from skep.api.types.networking.gateway import RequestCount


def test_largest_report_survives_the_wire():
    most = 2**32 - 1
    count = RequestCount(most, most, (most,) * 27, most, (most,) * 6)
    ids = [f"{number:025}" for number in range(MAX_REPORT_ROWS)]
    report = TrafficReport(
        services=dict.fromkeys(ids, count), tasks=tuple(TaskTraffic(id_, id_, count) for id_ in ids)
    )

    assert from_wire(HeartbeatRequest(traffic=to_wire([report]))) == [report]


@pytest.mark.parametrize("traffic", [[b"\xc1"], [b"\x90"], [b"\x80"] * 4, [bytes(2 << 20)]])
def test_malformed_or_oversized_reports_are_refused(traffic):
    with pytest.raises(ValueError, match="traffic report"):
        from_wire(HeartbeatRequest(traffic=traffic))
