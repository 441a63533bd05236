"""Conditions on stored objects that the rows of 0.3.0 and 0.4.0 use."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from pathlib import PurePosixPath
from typing import Final

from skep.api.behavior_changes.specs import (
    get_container,
    get_stack,
    is_job,
    list_networks,
    starts_first,
)
from skep.api.behavior_changes.stored import StoredObjects
from skep.api.data_root import DEFAULT_DATA_ROOT
from skep.api.databases import find_declared_server
from skep.api.labels.change_mode import is_reloadable
from skep.api.labels.diagnosis import diagnose_label, list_ineffective_keys
from skep.api.labels.guards import list_ports
from skep.api.labels.registry import find_label
from skep.api.labels.replication import has_role_probe
from skep.api.labels.row import Labels, LabelScope
from skep.api.labels.stop_delay import get_stop_delay_ns
from skep.api.labels.table.databases import DATABASE
from skep.api.labels.table.http import (
    HTTP_CERTIFICATE,
    HTTP_DRAIN,
    HTTP_HOST,
    HTTP_RETRY,
    HTTP_TARGET_PORT,
)
from skep.api.labels.table.rollout_requests import ROLLOUT_COMPARE, is_sticky, keeps_assets
from skep.api.labels.table.rollouts import ROLLOUT_STRATEGY, Strategy
from skep.api.labels.table.services import (
    DEPENDS_ON,
    DRAIN_ORDER,
    MAY_EXIT,
    SCHEDULE,
    STATEFUL,
    Condition,
    parse_dependency,
    split_dependencies,
)
from skep.api.labels.table.vault import VAULT_TEMPLATE
from skep.api.mount_targets import clean_target
from skep.api.raft_timing import clamp_ticks
from skep.api.types.cluster_networks import PublishMode
from skep.api.types.containers import Mount
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.secrets import SecretSpec
from skep.api.types.services import ServiceSpec, UpdateOrder
from skep.process.times import SECOND_NS

_CLUSTER: Final = "the cluster"
_DEFAULT_MONITOR_NS: Final = 5 * SECOND_NS


def has_rollouts(spec: ServiceSpec) -> bool:
    """Return whether a service is updated by canary or blue-green rollouts."""
    return ROLLOUT_STRATEGY.read(spec.Labels) is not Strategy.ROLLING


def has_rollouts_in_stack(spec: ServiceSpec) -> bool:
    """Return whether a stack's service has rollouts."""
    return has_rollouts(spec) and NAMESPACE_LABEL in spec.Labels


def rotates_by_rollout(spec: ServiceSpec) -> bool:
    """Return whether a new version of a secret or config starts a rollout of a service."""
    return has_rollouts(spec) and has_secrets_or_configs(spec)


def has_secrets_or_configs(spec: ServiceSpec) -> bool:
    """Return whether a rotation can update a service."""
    container = get_container(spec)
    return bool(container.Secrets or container.Configs)


def reloads_files(spec: ServiceSpec) -> bool:
    """Return whether a rotation reloads a service's tasks."""
    return has_secrets_or_configs(spec) and is_reloadable(spec.Labels)


def may_stop_first(spec: ServiceSpec) -> bool:
    """Return whether a service has a port or a route, and does not ask for start-first updates."""
    is_start_first = spec.UpdateConfig and spec.UpdateConfig.Order == UpdateOrder.START_FIRST
    return not is_start_first and (bool(list_ports(spec)) or is_behind_gateway(spec))


def has_default_comparisons(spec: ServiceSpec) -> bool:
    """Return whether a service's rollouts compare the default metrics of its requests."""
    is_compared = has_rollouts(spec) and is_behind_gateway(spec)
    return is_compared and not ROLLOUT_COMPARE.is_set(spec.Labels)


def has_schedule(spec: ServiceSpec) -> bool:
    """Return whether a service is a scheduled job."""
    return SCHEDULE.is_set(spec.Labels)


def is_deployed_job(spec: ServiceSpec) -> bool:
    """Return whether a service is a job that its stack's deploy runs."""
    return is_job(spec) and NAMESPACE_LABEL in spec.Labels and not has_schedule(spec)


def iter_awaited_jobs(stored: StoredObjects) -> Iterator[str]:
    """Name each job whose completion another service of its stack waits for."""
    awaited = set()
    for spec in stored.services:
        stack = get_stack(spec)
        items = split_dependencies(spec.Labels.get(DEPENDS_ON.name, ""))
        for dependency in filter(None, map(parse_dependency, items)):
            if dependency.condition is Condition.COMPLETE:
                names = dependency.name, f"{stack}_{dependency.name}"
                awaited |= {(stack, name.lower()) for name in names}
    for job in filter(is_deployed_job, stored.services):
        if (job.Labels[NAMESPACE_LABEL], job.Name.lower()) in awaited:
            yield job.Name


def has_dependencies(spec: ServiceSpec) -> bool:
    """Return whether a service's tasks wait for other services."""
    return DEPENDS_ON.is_set(spec.Labels)


def has_database_recipe(spec: ServiceSpec) -> bool:
    """Return whether a service is declared to be a database server."""
    return bool(find_declared_server(spec.Labels))


def is_replication_group(spec: ServiceSpec) -> bool:
    """Return whether a service has a role probe."""
    return has_role_probe(spec.Labels)


def may_have_dependencies(spec: ServiceSpec) -> bool:
    """Return whether a service declares dependencies, or is a database on which clients depend."""
    return has_dependencies(spec) or DATABASE.is_set(spec.Labels)


def may_exit(spec: ServiceSpec) -> bool:
    """Return whether a service declares that its tasks may exit with 0."""
    return MAY_EXIT.is_set(spec.Labels)


def has_several_replicas(spec: ServiceSpec) -> bool:
    """Return whether a service is replicated, with more than one task."""
    return spec.Mode.Replicated is not None and (spec.Mode.Replicated.Replicas or 0) > 1


def has_placement_limits(spec: ServiceSpec) -> bool:
    """Return whether a service stops first, and has constraints or needs room on a node."""
    placement, resources = spec.TaskTemplate.Placement, spec.TaskTemplate.Resources
    reserved = resources and resources.Reservations
    has_limits = (
        (placement and (placement.Constraints or placement.MaxReplicas))
        or (reserved and (reserved.NanoCPUs or reserved.MemoryBytes or reserved.GenericResources))
        or any(port.PublishMode == PublishMode.HOST for port in list_ports(spec))
    )
    return bool(has_limits) and not (starts_first(spec) or is_job(spec))


def has_unpinned_image(spec: ServiceSpec) -> bool:
    """Return whether a service's image has no digest."""
    image = get_container(spec).Image
    return bool(image) and "@" not in image


def may_be_probed_early(spec: ServiceSpec) -> bool:
    """Return whether a service without data sets a start period, but no pace for it."""
    check = get_container(spec).Healthcheck
    if not check or not check.StartPeriod:
        return False
    has_own_pace = check.StartInterval and check.StartInterval != check.Interval
    mounts = _list_mounts(spec, "volume") + _list_mounts(spec, "bind")
    return not has_own_pace and all(mount.ReadOnly for mount in mounts)


def has_mode_zero_file(spec: ServiceSpec) -> bool:
    """Return whether a service gets a secret or a config with the mode 0."""
    container = get_container(spec)
    files = [
        *(reference.File for reference in container.Secrets),
        *(reference.File for reference in container.Configs),
    ]
    return any(file is not None and file.Mode == 0 for file in files)


def iter_mistyped_labels(stored: StoredObjects) -> Iterator[str]:
    """Name each object with a label that would be refused if the object were created again."""
    for name, labels, scope, exempt in _iter_labels(stored):
        keys = (k for k in list_ineffective_keys(labels, scope) if exempt.get(k) != labels[k])
        if any(diagnose_label(key, labels[key], scope)[1] for key in keys):
            yield name


def iter_labels_added_after_v0_2(stored: StoredObjects) -> Iterator[str]:
    """Name each object with a label that release 0.2.0 stored without reading it."""
    for name, labels, scope, _ in _iter_labels(stored):
        rows = filter(None, map(find_label, labels))
        if any(scope in row.scopes and row.since not in ("0.1.0", "0.2.0") for row in rows):
            yield name


def _iter_labels(stored: StoredObjects) -> Iterator[tuple[str, Labels, LabelScope, Labels]]:
    """Yield an object's name, a set of its labels, their scope, and the labels that may repeat."""
    for spec in stored.services:
        yield spec.Name, spec.Labels, LabelScope.SERVICE, {}
        yield spec.Name, get_container(spec).Labels, LabelScope.CONTAINER, spec.Labels
    for secret in stored.secrets:
        yield secret.Name, secret.Labels, LabelScope.SECRET, {}
    yield _CLUSTER, stored.swarm.Labels, LabelScope.SWARM, {}


def iter_slow_ticks(stored: StoredObjects) -> Iterator[str]:
    """Name the cluster if its Raft ticks are above the defaults."""
    raft = stored.swarm.Raft
    if clamp_ticks(raft.ElectionTick, raft.HeartbeatTick) != clamp_ticks(0, 0):
        yield _CLUSTER


def iter_vault_secrets(stored: StoredObjects) -> Iterator[str]:
    """Name each secret from Vault. Its path does not tell which secrets engine answers."""
    return (secret.Name for secret in stored.secrets if _is_from_vault(secret))


def iter_vault_templates(stored: StoredObjects) -> Iterator[str]:
    """Name each secret that a template renders from Vault's fields."""
    # The managers store a driver's options as labels.
    secrets = filter(_is_from_vault, stored.secrets)
    return (secret.Name for secret in secrets if VAULT_TEMPLATE.is_set(secret.Labels))


def _is_from_vault(secret: SecretSpec) -> bool:
    return secret.Driver is not None and secret.Driver.Name == "vault"


def may_start_first_in_drains(spec: ServiceSpec) -> bool:
    """Return whether a drain may overlap a service's tasks, although no label asks for that."""
    if spec.Mode.Replicated is None or DRAIN_ORDER.find(spec.Labels) is not None:
        return False
    if _has_data(spec):
        return False
    has_traffic = is_behind_gateway(spec) or bool(list_ports(spec))
    if spec.UpdateConfig is None:
        return has_traffic or bool(list_networks(spec))
    order = spec.UpdateConfig.Order
    is_default = not order and NAMESPACE_LABEL in spec.Labels
    return order == UpdateOrder.START_FIRST or (is_default and has_traffic)


def is_stateful(spec: ServiceSpec) -> bool:
    """Return whether a service's slots are bound to their nodes."""
    return spec.Mode.Replicated is not None and STATEFUL.read(spec.Labels)


def may_leave_volume(spec: ServiceSpec) -> bool:
    """Return whether a service writes to a named volume, and does not declare itself stateful."""
    is_movable = spec.Mode.Global is None and not is_stateful(spec)
    return is_movable and any(m.Source and not m.ReadOnly for m in _list_mounts(spec, "volume"))


def iter_stateful_sharers(stored: StoredObjects) -> Iterator[str]:
    """Name each stateful service that names a volume of another stateful service."""
    names_by_volume = defaultdict[str, set[str]](set)
    for spec in filter(is_stateful, stored.services):
        for mount in _list_mounts(spec, "volume"):
            if mount.Source and ".Service.Name" not in mount.Source:
                names_by_volume[mount.Source].add(spec.Name)
    return (name for names in names_by_volume.values() if len(names) > 1 for name in names)


def iter_clients_of_data(stored: StoredObjects) -> Iterator[str]:
    """Name each service that shares a network with another service that has data."""
    names_by_network = defaultdict[str, set[str]](set)
    servers = [spec for spec in stored.services if not is_job(spec)]
    for spec in servers:
        for network in list_networks(spec) if spec.Mode.Replicated and _has_data(spec) else ():
            names_by_network[network].add(spec.Name)
    for spec in servers:
        if any(names_by_network[network] - {spec.Name} for network in list_networks(spec)):
            yield spec.Name


def has_traefik_delay(spec: ServiceSpec) -> bool:
    """Return whether a service gets the default stop delay for Traefik."""
    return get_stop_delay_ns(spec) != get_stop_delay_ns(spec, has_default=False)


def is_behind_gateway(spec: ServiceSpec) -> bool:
    """Return whether the HTTP gateway serves a service."""
    return HTTP_TARGET_PORT.is_set(spec.Labels)


def has_default_retries(spec: ServiceSpec) -> bool:
    """Return whether a service behind the gateway leaves retries at their default."""
    return is_behind_gateway(spec) and not HTTP_RETRY.is_set(spec.Labels)


def has_default_drain(spec: ServiceSpec) -> bool:
    """Return whether a service behind the gateway leaves its drain time at the default."""
    return is_behind_gateway(spec) and not HTTP_DRAIN.is_set(spec.Labels)


def has_delay_beyond_monitor(spec: ServiceSpec) -> bool:
    """Return whether a service's updates or rollbacks have a delay above their monitor period."""
    configs = filter(None, (spec.UpdateConfig, spec.RollbackConfig))
    return any(config.Delay > (config.Monitor or _DEFAULT_MONITOR_NS) for config in configs)


def has_default_stickiness(spec: ServiceSpec) -> bool:
    """Return whether a service has rollouts through the gateway, and no label for sticky users."""
    return has_rollouts(spec) and is_behind_gateway(spec) and keeps_assets(spec.Labels)


def has_sticky_rollouts(spec: ServiceSpec) -> bool:
    """Return whether a service's rollouts keep each user on one version."""
    return has_rollouts(spec) and is_sticky(spec.Labels)


def has_path_route(spec: ServiceSpec) -> bool:
    """Return whether a service has a route with a path."""
    return "/" in spec.Labels.get(HTTP_HOST.name, "")


def has_own_certificate(spec: ServiceSpec) -> bool:
    """Return whether a service's HTTPS certificate comes from a secret."""
    return bool(HTTP_CERTIFICATE.find(spec.Labels))


def mounts_docker_socket(spec: ServiceSpec) -> bool:
    """Return whether a service mounts Docker's socket."""
    return any(str(m.Source).endswith("/run/docker.sock") for m in get_container(spec).Mounts)


def binds_data_root(spec: ServiceSpec) -> bool:
    """Return whether a service binds the default data root, a parent or a child of it."""
    root = PurePosixPath(DEFAULT_DATA_ROOT)
    paths = (PurePosixPath(clean_target(m.Source)) for m in _list_mounts(spec, "bind") if m.Source)
    return any(path.is_relative_to(root) or root.is_relative_to(path) for path in paths)


def may_exceed_default_profile(spec: ServiceSpec) -> bool:
    """Return whether a service has capabilities or host paths, which a profile may deny."""
    return bool(get_container(spec).CapabilityAdd or _list_mounts(spec, "bind"))


def _has_data(spec: ServiceSpec) -> bool:
    mounts = _list_mounts(spec, "volume") + _list_mounts(spec, "bind")
    return is_stateful(spec) or bool(_list_mounts(spec, "cluster")) or any(map(_is_data, mounts))


def _is_data(mount: Mount) -> bool:
    """Return whether a mount is writable, and neither a socket nor a plain anonymous volume."""
    if mount.ReadOnly:
        return False
    if mount.Source:
        return not (mount.Source.startswith("/") and mount.Source.endswith(".sock"))
    return bool(mount.VolumeOptions and mount.VolumeOptions.DriverConfig)


def _list_mounts(spec: ServiceSpec, kind: str) -> list[Mount]:
    return [m for m in get_container(spec).Mounts if (m.Type.lower() or "bind") == kind]
