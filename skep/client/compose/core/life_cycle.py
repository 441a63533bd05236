"""The restart policy and the health check of a service that leaves them to the defaults."""

from __future__ import annotations

from typing import Final

from msgspec import UNSET
from msgspec.structs import replace

from skep.api.labels.table.autoscale import AUTOSCALING
from skep.api.labels.table.http import HTTP
from skep.api.labels.table.rollouts import ROLLOUTS
from skep.api.labels.table.services import MAY_EXIT
from skep.api.types.containers import HealthConfig
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import RestartPolicy
from skep.process.times import MINUTE_NS, SECOND_NS

START_PERIOD_NS: Final = 5 * MINUTE_NS
"""Compose never stops an unhealthy container. This is half of a deploy's default deadline."""

_START_INTERVAL_NS: Final = 5 * SECOND_NS  # the engine's default
_SERVER_LABELS: Final = (AUTOSCALING.prefix, HTTP.prefix, ROLLOUTS.prefix)


def allow_exit(spec: ServiceSpec) -> ServiceSpec:
    """Let a command end with 0, unless the service is a server: its end would be an outage."""
    is_job = spec.Mode.ReplicatedJob is not None or spec.Mode.GlobalJob is not None
    has_ports = spec.EndpointSpec is not None and bool(spec.EndpointSpec.Ports)
    is_server = has_ports or any(label.startswith(_SERVER_LABELS) for label in spec.Labels)
    policy = spec.TaskTemplate.RestartPolicy or RestartPolicy(Condition="on-failure")
    if is_job or is_server or policy.Condition not in ("none", "on-failure"):
        return spec
    template = replace(spec.TaskTemplate, RestartPolicy=policy)
    return replace(spec, Labels={MAY_EXIT.name: "auto", **spec.Labels}, TaskTemplate=template)


def allow_slow_start(check: HealthConfig | None) -> HealthConfig:
    """Give a health check a start period. Without a test, it applies to the image's check."""
    check = check or HealthConfig()
    if check.Test == ["NONE"] or check.StartPeriod:
        return check
    # The start period must not make the first success come later.
    is_frequent = check.Interval is not UNSET and check.Interval < _START_INTERVAL_NS
    interval_ns = check.StartInterval or (check.Interval if is_frequent else UNSET)
    return replace(check, StartPeriod=START_PERIOD_NS, StartInterval=interval_ns)
