"""Conditions on a stored service that the rows of 0.3.0 and 0.4.0 use."""

from __future__ import annotations

from skep.api.labels.registry import find_label
from skep.api.labels.row import PREFIX, Labels, LabelScope
from skep.api.labels.stop_delay import get_stop_delay_ns
from skep.api.labels.table.http import HTTP_RETRY, HTTP_TARGET_PORT
from skep.api.labels.table.rollouts import ROLLOUT_STRATEGY
from skep.api.labels.table.services import DRAIN_ORDER, SCHEDULE
from skep.api.types.services import ServiceSpec, UpdateOrder
from skep.api.types.tasks import ContainerSpec
from skep.api.writers import iter_writable_mounts


def get_container(spec: ServiceSpec) -> ContainerSpec:
    """Return a service's container spec, which is empty for a plugin's service."""
    return spec.TaskTemplate.ContainerSpec or ContainerSpec()


def has_rollouts(spec: ServiceSpec) -> bool:
    """Return whether a service chooses its rollout strategy."""
    return ROLLOUT_STRATEGY.is_set(spec.Labels)


def has_schedule(spec: ServiceSpec) -> bool:
    """Return whether a service is a scheduled job."""
    return SCHEDULE.is_set(spec.Labels)


def has_mode_zero_file(spec: ServiceSpec) -> bool:
    """Return whether a service gets a secret or a config with the mode 0."""
    container = get_container(spec)
    files = [
        *(reference.File for reference in container.Secrets),
        *(reference.File for reference in container.Configs),
    ]
    return any(file is not None and file.Mode == 0 for file in files)


def has_unread_label(spec: ServiceSpec) -> bool:
    """Return whether a service or its container has a `skep.` label that nothing reads there."""
    return _has_unread_key(spec.Labels, LabelScope.SERVICE) or _has_unread_key(
        get_container(spec).Labels, LabelScope.CONTAINER
    )


def _has_unread_key(labels: Labels, scope: LabelScope) -> bool:
    rows = (find_label(key) for key in labels if key.lower().startswith(PREFIX))
    return any(row is None or scope not in row.scopes for row in rows)


def has_label_added_after_v0_2(spec: ServiceSpec) -> bool:
    """Return whether a service has a label that release 0.2.0 stored without reading it."""
    rows = filter(None, map(find_label, spec.Labels))
    return any(row.since not in ("0.1.0", "0.2.0") for row in rows)


def may_start_first_in_drains(spec: ServiceSpec) -> bool:
    """Return whether a drain may overlap a service's tasks, although no label asks for that."""
    if spec.Mode.Replicated is None or DRAIN_ORDER.is_set(spec.Labels):
        return False
    written = iter_writable_mounts(get_container(spec).Mounts)
    if any(not mount.source.endswith(".sock") for mount in written):
        return False
    if spec.UpdateConfig is not None:
        return spec.UpdateConfig.Order == UpdateOrder.START_FIRST
    ports = spec.EndpointSpec and spec.EndpointSpec.Ports
    return bool(ports or spec.TaskTemplate.Networks or spec.Networks)


def writes_to_named_volume(spec: ServiceSpec) -> bool:
    """Return whether a service can write to a named volume."""
    mounts = get_container(spec).Mounts
    return any(mount.Type == "volume" and mount.Source and not mount.ReadOnly for mount in mounts)


def has_traefik_delay(spec: ServiceSpec) -> bool:
    """Return whether a service gets the default stop delay for Traefik."""
    return get_stop_delay_ns(spec) != get_stop_delay_ns(spec, has_default=False)


def has_default_retries(spec: ServiceSpec) -> bool:
    """Return whether a service behind the gateway leaves retries at their default."""
    return HTTP_TARGET_PORT.is_set(spec.Labels) and not HTTP_RETRY.is_set(spec.Labels)


def mounts_docker_socket(spec: ServiceSpec) -> bool:
    """Return whether a service mounts Docker's socket."""
    return any(str(m.Source).endswith("/run/docker.sock") for m in get_container(spec).Mounts)
