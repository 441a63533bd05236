"""Convert usage reports to and from heartbeat messages."""

from __future__ import annotations

from protos.skep.v1 import dispatcher_pb2 as wire
from skep.api.types.monitoring.usage import Usage, UsageReport, UsageSample


def to_wire(report: UsageReport | None) -> wire.UsageReport | None:
    """Convert a node's report to a message; None if the node takes no samples."""
    if report is None:
        return None
    return wire.UsageReport(
        age_s=report.age_s,
        disk_bytes=report.disk_bytes,
        disk_free_bytes=report.disk_free_bytes,
        node=None if report.node is None else _sample_to_wire("", report.node),
        tasks=[_sample_to_wire(task_id, sample) for task_id, sample in report.tasks.items()],
    )


def from_wire(request: wire.HeartbeatRequest) -> UsageReport | None:
    """Return the report in a heartbeat; None if the node takes no samples."""
    if not request.HasField("usage"):
        return None
    report = request.usage
    return UsageReport(
        age_s=report.age_s,
        disk_bytes=report.disk_bytes,
        disk_free_bytes=report.disk_free_bytes,
        node=_sample_from_wire(report.node) if report.HasField("node") else None,
        tasks={sample.task_id: _sample_from_wire(sample) for sample in report.tasks},
    )


def _sample_to_wire(task_id: str, sample: UsageSample) -> wire.UsageSample:
    usage = sample.usage
    return wire.UsageSample(
        task_id=task_id,
        window_s=sample.window_s,
        cpu_cores=usage.cpu_cores,
        memory_bytes=usage.memory_bytes,
        receive_bytes_per_s=usage.receive_bytes_per_s,
        transmit_bytes_per_s=usage.transmit_bytes_per_s,
    )


def _sample_from_wire(sample: wire.UsageSample) -> UsageSample:
    usage = Usage(
        sample.cpu_cores,
        sample.memory_bytes,
        sample.receive_bytes_per_s,
        sample.transmit_bytes_per_s,
    )
    return UsageSample(usage, sample.window_s)
