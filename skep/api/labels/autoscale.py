"""Parse a service's autoscaling policy from its `skep.autoscale.*` labels."""

from __future__ import annotations

from collections.abc import Mapping

from msgspec import Struct

from skep.api.cluster_errors import InvalidSpec
from skep.api.labels.table.autoscale import (
    AUTOSCALE_CPU,
    AUTOSCALE_DOWN_WINDOW,
    AUTOSCALE_FALLBACK,
    AUTOSCALE_MAX,
    AUTOSCALE_MEMORY,
    AUTOSCALE_MIN,
    AUTOSCALE_PAUSED,
    AUTOSCALE_PROMETHEUS,
    AUTOSCALE_PROMETHEUS_SECRET,
    AUTOSCALE_QUERY,
    AUTOSCALE_QUERY_TARGET,
    AUTOSCALE_REQUESTS,
    AUTOSCALE_TOLERANCE,
    AUTOSCALE_UP_WINDOW,
    AUTOSCALE_WARM_UP,
    ResourceTarget,
)
from skep.api.types.services import ServiceSpec
from skep.process.times import SECOND_NS


class AutoscalePolicy(Struct, frozen=True, kw_only=True):
    """The parsed labels. All targets are per task."""

    min_replicas: int = AUTOSCALE_MIN.default_value
    max_replicas: int
    cpu: ResourceTarget | None = None
    memory: ResourceTarget | None = None
    requests_per_s: float = 0.0
    query: str = ""
    query_target: float = 0.0
    prometheus: str = ""
    prometheus_secret: str = ""
    tolerance: float = AUTOSCALE_TOLERANCE.default_value
    up_window_s: float = 0.0
    down_window_s: float = AUTOSCALE_DOWN_WINDOW.default_value / SECOND_NS
    warm_up_s: float = AUTOSCALE_WARM_UP.default_value / SECOND_NS
    fallback: int = AUTOSCALE_FALLBACK.default_value
    is_paused: bool = False

    @property
    def wakes_on_request(self) -> bool:
        """Whether the service scales to zero, and a request then starts a task."""
        return not self.min_replicas and bool(self.requests_per_s) and not self.is_paused

    def clamp(self, replicas: int) -> int:
        """Return the nearest count within the bounds."""
        return min(max(replicas, self.min_replicas), self.max_replicas)


def get_policy(spec: ServiceSpec) -> AutoscalePolicy | None:
    """Return a service's policy; None if unset, or if an older release stored invalid labels."""
    if not AUTOSCALE_MAX.is_set(spec.Labels) or spec.Mode.Replicated is None:
        return None
    try:
        return parse_policy(spec.Labels)
    except InvalidSpec:
        return None


def parse_policy(labels: Mapping[str, str]) -> AutoscalePolicy | None:
    """Parse the autoscaling labels; None if there are none. Errors: InvalidSpec."""
    policy = AutoscalePolicy(
        min_replicas=AUTOSCALE_MIN.parse(labels),
        max_replicas=AUTOSCALE_MAX.parse(labels),
        cpu=AUTOSCALE_CPU.parse(labels),
        memory=AUTOSCALE_MEMORY.parse(labels),
        requests_per_s=AUTOSCALE_REQUESTS.parse(labels),
        query=AUTOSCALE_QUERY.parse(labels),
        query_target=AUTOSCALE_QUERY_TARGET.parse(labels),
        prometheus=AUTOSCALE_PROMETHEUS.parse(labels),
        prometheus_secret=AUTOSCALE_PROMETHEUS_SECRET.parse(labels),
        tolerance=AUTOSCALE_TOLERANCE.parse(labels),
        up_window_s=AUTOSCALE_UP_WINDOW.parse(labels) / SECOND_NS,
        down_window_s=AUTOSCALE_DOWN_WINDOW.parse(labels) / SECOND_NS,
        warm_up_s=AUTOSCALE_WARM_UP.parse(labels) / SECOND_NS,
        fallback=AUTOSCALE_FALLBACK.parse(labels),
        is_paused=AUTOSCALE_PAUSED.parse(labels),
    )
    if not policy.max_replicas:
        return None
    _check_counts(policy)
    return policy


def _check_counts(policy: AutoscalePolicy) -> None:
    for label, count in (AUTOSCALE_MIN, policy.min_replicas), (AUTOSCALE_FALLBACK, policy.fallback):
        if count > policy.max_replicas:
            raise label.error(f"{count} is more than {AUTOSCALE_MAX}, {policy.max_replicas}")
    if not policy.min_replicas and not (policy.requests_per_s or policy.query):
        raise AUTOSCALE_MIN.error(
            "CPU and memory cannot wake a service that has no tasks: "
            f"write 1, or add {AUTOSCALE_REQUESTS} or {AUTOSCALE_QUERY}"
        )


def is_scaled_automatically(spec: ServiceSpec) -> bool:
    """Return whether a service has an autoscaling policy that is not paused."""
    policy = get_policy(spec)
    return policy is not None and not policy.is_paused
