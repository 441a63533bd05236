"""Conditions on stored services that the rows of `v0_5.py` use."""

from __future__ import annotations

from collections.abc import Iterator

from skep.api.behavior_changes.predicates import has_schedule
from skep.api.behavior_changes.specs import (
    get_container,
    get_stack,
    is_job,
    list_networks,
    starts_first,
)
from skep.api.behavior_changes.stored import StoredObjects
from skep.api.databases import is_database_server
from skep.api.labels.guards import list_ports
from skep.api.labels.stop_delay import get_stop_delay_ns
from skep.api.labels.table.http_options import HTTP_STRIP_PREFIX
from skep.api.labels.table.privileges import HOST_DEVICES
from skep.api.labels.table.secrets import SECRET_ENV_FILES
from skep.api.labels.table.services import (
    BUILT_FROM,
    DRAIN_ORDER,
    READINESS,
    SCHEDULE_OVERLAP,
    STOP_DELAY,
    OverlapPolicy,
)
from skep.api.readiness import list_client_ports, list_routed_ports
from skep.api.types.cluster_networks import PublishMode
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.services import ServiceSpec, UpdateOrder
from skep.api.writers import iter_writable_mounts


def has_checked_ports(spec: ServiceSpec) -> bool:
    """Return whether an update compares the ports of a service's old and new tasks."""
    if is_job(spec) or READINESS.is_set(spec.Labels):  # the label applies at every level
        return False
    is_checked = get_stack(spec) or starts_first(spec) or list_routed_ports(spec.Labels)
    return bool(is_checked and list_client_ports(spec.Labels, list_ports(spec)))


def may_get_stand_ins(spec: ServiceSpec) -> bool:
    """Return whether a service is stateless, and its spec lets two tasks of a slot run."""
    policy = spec.TaskTemplate.RestartPolicy
    is_restarted = policy is None or policy.Condition != "none"
    if spec.Mode.Replicated is None or _writes_data(spec) or not is_restarted:
        return False
    if (order := DRAIN_ORDER.find(spec.Labels)) is not None:
        return order is UpdateOrder.START_FIRST
    has_clients = bool(list_ports(spec) or list_routed_ports(spec.Labels))
    is_replaceable = has_clients or (spec.Mode.Replicated.Replicas or 0) > 1
    return starts_first(spec) or (is_replaceable and not _is_database(spec))


def may_outlast_clients(spec: ServiceSpec) -> bool:
    """Return whether data or a constraint may tie a service with a network to its node."""
    placement = spec.TaskTemplate.Placement
    may_be_pinned = (
        _writes_data(spec) or _is_database(spec) or (placement and placement.Constraints)
    )
    return bool(may_be_pinned and list_networks(spec)) and not is_job(spec)


def drains_without_overlay(spec: ServiceSpec) -> bool:
    """Return whether a service has a host port or a stop delay, but no overlay address."""
    has_host_ports = [port.PublishMode == PublishMode.HOST for port in list_ports(spec)]
    has_delay = STOP_DELAY.is_set(spec.Labels) and get_stop_delay_ns(spec) > 0
    has_overlay = list_networks(spec) or not all(has_host_ports)
    return (any(has_host_ports) or has_delay) and not has_overlay


def may_be_exclusive_job(spec: ServiceSpec) -> bool:
    """Return whether a replicated job's attempts must not overlap. `skep run` can start any job."""
    replaces_runs = SCHEDULE_OVERLAP.read(spec.Labels) is OverlapPolicy.REPLACE
    return spec.Mode.ReplicatedJob is not None and not (has_schedule(spec) and replaces_runs)


def strips_prefix(spec: ServiceSpec) -> bool:
    """Return whether the gateway removes a path from a service's requests."""
    return HTTP_STRIP_PREFIX.read(spec.Labels)


def has_hosts_or_devices(spec: ServiceSpec) -> bool:
    """Return whether a stack's service has `extra_hosts` or `devices`."""
    has_either = get_container(spec).Hosts or HOST_DEVICES.is_set(spec.Labels)
    return bool(has_either and get_stack(spec))


def has_checked_data(spec: ServiceSpec) -> bool:
    """Return whether a stack's service has a health check, and may start on new data."""
    has_data = _writes_data(spec) or _is_database(spec)
    return bool(has_data and get_stack(spec) and get_container(spec).Healthcheck)


def is_stack_database(spec: ServiceSpec) -> bool:
    """Return whether a stack's service runs a database server."""
    return bool(get_stack(spec)) and not is_job(spec) and _is_database(spec)


def has_env_secret(spec: ServiceSpec) -> bool:
    """Return whether a stack's service takes its variables from a `.env` secret."""
    return bool(get_stack(spec)) and SECRET_ENV_FILES.is_set(spec.Labels)


def is_built_with_data(spec: ServiceSpec) -> bool:
    """Return whether a deploy has built the image of a service that writes to a mount."""
    return BUILT_FROM.is_set(spec.Labels) and _writes_data(spec)


def iter_builds_with_siblings(stored: StoredObjects) -> Iterator[str]:
    """Name each built service whose stack builds another image too."""
    built = [spec for spec in stored.services if BUILT_FROM.is_set(spec.Labels)]
    images: dict[str, set[str]] = {}
    for spec in built:
        images.setdefault(get_stack(spec), set()).add(BUILT_FROM.read(spec.Labels))
    return (spec.Name for spec in built if len(images[get_stack(spec)]) > 1)


def iter_builds_beside_secrets(stored: StoredObjects) -> Iterator[str]:
    """Name each built service whose stack has a secret."""
    stacks = {secret.Labels.get(NAMESPACE_LABEL) for secret in stored.secrets}
    built = (spec for spec in stored.services if BUILT_FROM.is_set(spec.Labels))
    return (spec.Name for spec in built if get_stack(spec) in stacks)


def _is_database(spec: ServiceSpec) -> bool:
    container = get_container(spec)
    return is_database_server(container.Image, [*container.Command, *container.Args], spec.Labels)


def _writes_data(spec: ServiceSpec) -> bool:
    mounts = iter_writable_mounts(get_container(spec).Mounts)
    return any(not mount.source.endswith(".sock") for mount in mounts)
