"""Validate the labels of services."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import TypeAlias

from manager.allocator.core.ingress_labels import check_ingress_labels
from manager.allocator.core.port_addresses import check_address_label
from manager.autoscale.core.admission import check_autoscaling
from manager.gateway.core import stop_delay
from manager.gateway.core.admission import check_http_labels, check_split_labels
from manager.orchestrator.claims.core.admission import check_stateful_service, check_volume_labels
from manager.orchestrator.core import cron_schedule, dependencies
from manager.orchestrator.drain.core import budget
from manager.orchestrator.drain.core.order import check_order_label
from manager.rollouts.analysis.core.criteria import check_criteria_labels
from manager.rollouts.core.policy import parse_rollout_policy, validate_labels
from manager.rollouts.notifications.core import labels as notify_labels
from manager.secrets.core.variables import check_variable_labels
from manager.secrets.reload.core.admission import (
    check_mode_label,
    check_reloadable,
    check_signal_label,
)
from skep.api.cluster_errors import InvalidSpec
from skep.api.compatibility import NEWEST_LEVEL, CompatibilityLevel
from skep.api.labels import change_mode, host_access, identity_token, limited_socket
from skep.api.labels.check import check_labels
from skep.api.labels.row import LabelScope
from skep.api.types.services import ServiceSpec

_SKEP_PREFIX = "skep."


def _check_rollout_http_labels(spec: ServiceSpec) -> None:
    check_split_labels(spec)
    check_criteria_labels(spec)


# Validators by label prefix. An older release may have stored invalid values for these labels, so
# the code that reads them tolerates such values.
_VALIDATORS: Mapping[str, Callable[[ServiceSpec], object]] = {
    dependencies.LABEL: dependencies.check_dependencies,
    cron_schedule.LABEL: cron_schedule.parse_schedule,
    stop_delay.LABEL: stop_delay.parse_stop_delay,
    budget.LABEL: budget.parse_budget,
    notify_labels.ADDRESS: lambda spec: notify_labels.check_notify_labels(spec.Labels),
    change_mode.MODE_LABEL: check_mode_label,
    change_mode.SIGNAL_LABEL: check_signal_label,
    identity_token.PREFIX: identity_token.check_identity_labels,
    host_access.PREFIX: host_access.check_host_labels,
    limited_socket.PREFIX: limited_socket.check_socket_labels,
    "skep.http.": check_http_labels,
    "skep.rollout.": _check_rollout_http_labels,
}


# Checks of a label together with the rest of the spec. They may return warnings.
_SpecCheck: TypeAlias = Callable[[ServiceSpec], list[str] | None]
_SPEC_CHECKS: Sequence[_SpecCheck] = (
    check_ingress_labels,
    check_order_label,
    check_address_label,
    check_stateful_service,
    check_reloadable,
)


def check_service_labels(
    spec: ServiceSpec, stored: Sequence[ServiceSpec], level: CompatibilityLevel = NEWEST_LEVEL
) -> list[str]:
    """Validate the labels of a service, and return warnings.

    An invalid label that is unchanged from a `stored` spec causes a warning instead of an error.

    Errors:  MistypedLabel, InvalidSpec.
    """
    warnings = check_labels(
        spec.Labels, LabelScope.SERVICE, [old.Labels for old in stored], level=level
    )
    # Do not warn about a container label that is also set on the service, where it takes effect.
    exempt = [spec.Labels, *map(_container_labels, stored)]
    warnings += check_labels(_container_labels(spec), LabelScope.CONTAINER, exempt, level=level)
    warnings += _check_unless_stored(check_volume_labels, spec, stored)
    if any(key.startswith(_SKEP_PREFIX) for key in spec.Labels):
        warnings += _check_feature_labels(spec, stored)
    return warnings


def _check_feature_labels(spec: ServiceSpec, stored: Sequence[ServiceSpec]) -> list[str]:
    """Validate the features that labels turn on, and return warnings. Errors: InvalidSpec."""
    validate_labels(spec.Labels, *(old.Labels for old in stored))
    parse_rollout_policy(spec)
    warnings = check_variable_labels(spec, stored)
    for spec_check in _SPEC_CHECKS:
        warnings += _check_unless_stored(spec_check, spec, stored)
    warnings += check_autoscaling(spec, stored)
    for prefix, check in _VALIDATORS.items():
        try:
            check(spec)
        except InvalidSpec as error:
            if all(
                _labels_with_prefix(old, prefix) != _labels_with_prefix(spec, prefix)
                for old in stored
            ):
                raise
            warnings.append(error.reason)
    if cron_schedule.has_seconds_field(spec):
        warnings.append(f"label {cron_schedule.LABEL} has six fields: the first is the second")
    return warnings


def _check_unless_stored(
    check: _SpecCheck, spec: ServiceSpec, stored: Sequence[ServiceSpec]
) -> list[str]:
    """Return a check's warnings, and its error too if a stored spec has the same fault."""
    try:
        return check(spec) or []
    except InvalidSpec as error:
        if not any(_find_fault(check, old) == error.reason for old in stored):
            raise
        return [error.reason]


def _find_fault(check: _SpecCheck, spec: ServiceSpec) -> str:
    try:
        check(spec)
    except InvalidSpec as error:
        return error.reason
    return ""


def _container_labels(spec: ServiceSpec) -> Mapping[str, str]:
    container = spec.TaskTemplate.ContainerSpec
    return {} if container is None else container.Labels


def _labels_with_prefix(spec: ServiceSpec, prefix: str) -> dict[str, str]:
    return {key: value for key, value in spec.Labels.items() if key.startswith(prefix)}
