"""Convert traffic reports to and from heartbeat messages."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import DecodeError, msgpack

from protos.skep.v1 import dispatcher_pb2 as wire
from skep.api.types.monitoring.traffic import MAX_REPORTS_PER_HEARTBEAT, TrafficReport

# Twice the size of a report with the most rows and the largest counts.
_MAX_REPORT_BYTES = 1 << 20
_DECODER = msgpack.Decoder(TrafficReport)


def to_wire(reports: Sequence[TrafficReport]) -> list[bytes]:
    """Encode a node's reports."""
    return [msgpack.encode(report) for report in reports]


def from_wire(request: wire.HeartbeatRequest) -> list[TrafficReport]:
    """Return the reports in a heartbeat. Errors: ValueError if they are too large or malformed."""
    if len(request.traffic) > MAX_REPORTS_PER_HEARTBEAT:
        raise ValueError("a heartbeat has too many traffic reports")
    reports = []
    for data in request.traffic:
        if len(data) > _MAX_REPORT_BYTES:
            raise ValueError("a traffic report is too large")
        try:
            reports.append(_DECODER.decode(data))
        except (DecodeError, RecursionError) as error:
            raise ValueError(f"a traffic report cannot be decoded: {error}") from error
    return reports
