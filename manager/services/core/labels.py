"""Validate the labels of services."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import TypeAlias

from manager.allocator.core.ports import check_address_label
from manager.autoscale.core.admission import check_autoscaling
from manager.gateway.core.admission import check_http_labels
from manager.orchestrator.claims.core.admission import check_stateful_service
from manager.orchestrator.core import cron_schedule
from manager.orchestrator.core.overlap import check_order_label
from manager.rollouts.core.policy import parse_rollout_policy, validate_labels
from manager.secrets.core.reload_admission import check_reloadable
from manager.secrets.core.variables import check_variable_labels
from manager.services.core.backup_admission import check_backup_labels
from manager.services.core.databases import check_database, check_members
from manager.services.core.standby_admission import check_standby_labels
from skep.api.cluster_errors import InvalidSpec
from skep.api.compatibility import NEWEST_LEVEL, CompatibilityLevel
from skep.api.labels import host_access, identity_token, limited_socket
from skep.api.labels.backups import map_mount_backup_labels
from skep.api.labels.check import check_labels, check_names, check_service
from skep.api.labels.registry import list_labels
from skep.api.labels.row import PREFIX, LabelScope, Topic
from skep.api.labels.standby_copies import map_standby_labels
from skep.api.labels.table.http import HTTP
from skep.api.labels.table.privileges import IDENTITY, PRIVILEGES, SOCKETS
from skep.api.labels.table.services import SCHEDULE, SCHEDULES
from skep.api.labels.volume_use import check_volume_labels, list_volume_label_warnings
from skep.api.types.services import ServiceSpec

# Cross-label checks for each feature, in addition to the per-label checks. An older release may
# have stored invalid labels, so a failure is only a warning while these labels are unchanged.
_FEATURE_CHECKS: Mapping[Topic, Callable[[ServiceSpec], object]] = {
    SCHEDULES: cron_schedule.parse_schedule,
    IDENTITY: identity_token.check_identity_labels,
    PRIVILEGES: host_access.check_host_labels,
    SOCKETS: limited_socket.check_socket_labels,
    HTTP: check_http_labels,
}


# Checks of a label together with the rest of the spec. They may return warnings.
_SpecCheck: TypeAlias = Callable[[ServiceSpec], list[str] | None]
_SPEC_CHECKS: Sequence[_SpecCheck] = (
    check_autoscaling,
    check_order_label,
    check_address_label,
    check_stateful_service,
    check_reloadable,
    check_database,
    check_members,
)


def check_service_labels(
    spec: ServiceSpec, stored: Sequence[ServiceSpec], level: CompatibilityLevel = NEWEST_LEVEL
) -> list[str]:
    """Validate the labels of a service, and return warnings.

    An invalid label that is unchanged from a `stored` spec causes a warning instead of an error.

    Errors:  MistypedLabel, InvalidSpec.
    """
    validate_labels(spec.Labels, *(old.Labels for old in stored))  # check size limits first
    warnings = check_service(spec, stored, level)
    # Do not warn about a container label that is also set on the service, where it takes effect.
    exempt = [spec.Labels, *map(_get_container_labels, stored)]
    warnings += check_labels(_get_container_labels(spec), LabelScope.CONTAINER, exempt, level=level)
    warnings += _run_spec_check(check_volume_labels, spec, stored)
    warnings += list_volume_label_warnings(spec)
    # A mistyped backup label would go unnoticed until the data is lost, so it is no mere warning.
    for map_labels in (map_mount_backup_labels, map_standby_labels):
        stored_labels = [labels for old in stored for labels in map_labels(old).values()]
        for labels in map_labels(spec).values():
            check_names(labels, LabelScope.VOLUME, stored_labels, level=level)
    warnings += _run_spec_check(check_standby_labels, spec, stored)
    warnings += _run_spec_check(check_backup_labels, spec, stored)
    if any(key.startswith(PREFIX) for key in spec.Labels):
        warnings += _check_feature_labels(spec, stored)
    return [*dict.fromkeys(warnings)]


def _check_feature_labels(spec: ServiceSpec, stored: Sequence[ServiceSpec]) -> list[str]:
    """Validate the features that labels enable, and return warnings. Errors: InvalidSpec."""
    parse_rollout_policy(spec)
    warnings = check_variable_labels(spec, stored)
    for spec_check in _SPEC_CHECKS:
        warnings += _run_spec_check(spec_check, spec, stored)
    for topic, check in _FEATURE_CHECKS.items():
        try:
            check(spec)
        except InvalidSpec as error:
            if all(
                _get_topic_labels(old, topic) != _get_topic_labels(spec, topic) for old in stored
            ):
                raise
            warnings.append(error.reason)
    if cron_schedule.has_seconds_field(spec):
        warnings.append(f"label {SCHEDULE} has six fields: the first is the second")
    return warnings


def _run_spec_check(
    check: _SpecCheck, spec: ServiceSpec, stored: Sequence[ServiceSpec]
) -> list[str]:
    """Run a check; downgrade its error to a warning if a stored spec fails in the same way."""
    try:
        return check(spec) or []
    except InvalidSpec as error:
        if not any(_get_failure_reason(check, old) == error.reason for old in stored):
            raise
        return [error.reason]


def _get_failure_reason(check: _SpecCheck, spec: ServiceSpec) -> str:
    try:
        check(spec)
    except InvalidSpec as error:
        return error.reason
    return ""


def _get_container_labels(spec: ServiceSpec) -> Mapping[str, str]:
    container = spec.TaskTemplate.ContainerSpec
    return {} if container is None else container.Labels


def _get_topic_labels(spec: ServiceSpec, topic: Topic) -> list[str | None]:
    return [spec.Labels.get(label.name) for label in list_labels(topic)]
