"""Turn a service's health path into its container's health check."""

from __future__ import annotations

from typing import Final

from msgspec.structs import replace

from skep.api.first_starts import START_PERIOD_NS
from skep.api.http_check import HttpCheck
from skep.api.labels.table.services import HEALTH
from skep.api.readiness import choose_request_host, list_client_ports, list_routed_ports
from skep.api.types.cluster.assignments import AssignedTask
from skep.api.types.containers import HealthConfig
from skep.process.times import SECOND_NS

# Each has a value, so that the times of the image's own check do not apply.
_INTERVAL_NS: Final = 10 * SECOND_NS
_TIMEOUT_NS: Final = 10 * SECOND_NS
_RETRIES: Final = 3


def build_health_check(task: AssignedTask, own: HealthConfig | None) -> HealthConfig | None:
    """Return the spec's check, with a request for the health path unless it has a test."""
    labels = task.ServiceLabels
    if (target := HEALTH.read(labels)) is None or (own and own.Test):
        return own
    ports = list_routed_ports(labels)[:1] or list_client_ports(labels, task.Ports)
    port = target.port or (ports[0] if len(ports) == 1 else 0)
    own = own or HealthConfig()
    return replace(
        own,
        Test=HttpCheck(port, choose_request_host(labels), target.path).to_test(),
        Interval=own.Interval or _INTERVAL_NS,
        Timeout=own.Timeout or _TIMEOUT_NS,
        Retries=own.Retries or _RETRIES,
        StartPeriod=own.StartPeriod or START_PERIOD_NS,
    )
