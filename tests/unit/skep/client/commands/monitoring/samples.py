"""A daemon's answers to the monitoring commands."""

from __future__ import annotations

from skep.api.types.monitoring.traffic import TrafficStats

HEALTHY = (200, {"Problems": []})
CLOSED = "this node (10.0.0.1) cannot reach node2 (10.0.0.2): open UDP port 4789"
TRAFFIC = TrafficStats(
    WindowSeconds=60,
    Requests=1200,
    RequestsPerSecond=20,
    Errors=240,
    Status2xx=950,
    Status3xx=0,
    Status4xx=10,
    Status5xx=240,
    LatencyP50Ms=2.54,
    LatencyP95Ms=48.7,
    LatencyP99Ms=1250,
)


def report(*problems, level="error"):
    findings = [
        {
            "Level": level,
            "Reason": reason,
            "Kind": "node",
            "Message": text,
            "Command": "skep doctor",
        }
        for reason, text in problems
    ]
    return 200, {"Problems": findings}
