"""Reject an autoscaling policy that can never work for its service."""

from __future__ import annotations

from collections.abc import Sequence

from manager.allocator.core.gateway_networks import is_reachable_by_gateway
from manager.autoscale.core.policy import PREFIX, AutoscalePolicy, label_error, parse_policy
from manager.autoscale.core.resources import get_limit, iter_task_targets
from manager.rollouts.core.checks import validate_query
from manager.state.core.service_spec import REPLICA_LIMIT
from skep.api.cluster_errors import InvalidSpec
from skep.api.types.gateway import PORT_LABEL
from skep.api.types.services import ServiceSpec


def check_autoscaling(spec: ServiceSpec, stored: Sequence[ServiceSpec] = ()) -> list[str]:
    """Validate a service's autoscaling labels, and return warnings.

    A fault that a `stored` spec has too is only a warning, so that the service can be updated.
    Errors:  InvalidSpec.
    """
    try:
        _check_spec(spec)
    except InvalidSpec as error:
        if error.reason not in map(describe_fault, stored):
            raise
        return [error.reason]
    return []


def describe_fault(spec: ServiceSpec) -> str:
    """Return why a service's autoscaling labels cannot work; "" if they can."""
    try:
        _check_spec(spec)
    except InvalidSpec as error:
        return error.reason
    return ""


def _check_spec(spec: ServiceSpec) -> None:
    policy = parse_policy(spec.Labels)
    if policy is None:
        return
    if spec.Mode.Global or spec.Mode.GlobalJob or spec.Mode.ReplicatedJob:
        raise label_error(
            "max",
            "global services and jobs have no replica count: "
            "use the mode replicated, or remove the autoscaling labels",
        )
    if policy.max_replicas > REPLICA_LIMIT:
        raise label_error("max", f"it must be at most {REPLICA_LIMIT}")
    _check_resources(policy, spec)
    if policy.requests_per_s and not is_reachable_by_gateway(spec):
        raise label_error(
            "requests",
            f"no request would pass the gateway, which counts them: set {PORT_LABEL}, and add "
            "skep.http.host, publish that port, or attach a network with the endpoint mode vip",
        )
    if policy.query:
        validate_query(f"{PREFIX}query", policy.query)


def _check_resources(policy: AutoscalePolicy, spec: ServiceSpec) -> None:
    for target in iter_task_targets(policy, spec.TaskTemplate):
        metric = target.metric
        if not target.value:
            raise label_error(
                metric,
                f"a percentage needs a reservation: set --reserve-{metric} "
                "(deploy.resources.reservations in a stack file), or write an absolute target",
            )
        limit = get_limit(spec.TaskTemplate, metric)
        if limit and target.value * (1 + policy.tolerance) >= limit:
            raise label_error(
                metric,
                f"the tasks' limit keeps them from exceeding this target by the tolerance of "
                f"{policy.tolerance:.0%}: lower the target, or raise --limit-{metric}",
            )
