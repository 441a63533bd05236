"""The one-off task that runs a service on the staging volumes of a trial, or of a rehearsal.

It has the service's image, command, secrets and health check. It has no network, no access to the
host, and no writable mount of production's data.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Final

from msgspec.structs import replace

from manager.data.operations.core.staged_tasks import READABLE_LOG, redirect_mount
from manager.data.restores.core.progress import get_restore
from manager.orchestrator.claims.core.consumers import State, VolumeConsumer
from manager.orchestrator.claims.core.mounts import list_data_mounts, to_data_mount
from manager.orchestrator.core.dependencies import find_service, parse_dependencies
from manager.runs.core.one_off import build_one_off
from manager.runs.core.placement import TaskLocation
from manager.services.core.backup_mounts import list_volume_names
from manager.state.objects.owners import get_owner
from manager.state.objects.service import Service
from manager.state.objects.task import OneOff, Task
from manager.state.objects.trial import TrialReplica
from manager.state.objects.volume_operation import VolumeOperation
from manager.state.queries.mounts import list_mounts
from manager.state.queries.replication import is_replication_group
from manager.state.queries.rollouts import active_rollout, stable_service
from manager.state.queries.scopes import get_short_name
from skep.api.labels.table.privileges import PRIVILEGES, SOCKETS
from skep.api.labels.table.services import Condition
from skep.api.labels.volume_use import is_member_state
from skep.api.types.cluster.runs import TRIAL_LABEL, OneOffRequest
from skep.api.types.cluster_networks import NetworkAttachmentConfig
from skep.api.types.containers import Mount
from skep.api.types.data.volume_steps import build_staging_name
from skep.api.types.resources import Limit, ResourceRequirements
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskState

_HOST_LABELS: Final = (PRIVILEGES.prefix, SOCKETS.prefix)
_HARMLESS_SYSTEM_FILES: Final = ("/etc/", "/usr/share/")
_IDLE: Final = OneOffRequest(Entrypoint=["sh"], OpenStdin=True)


def describe_replica(state: State, service: Service, slot: int) -> VolumeConsumer:
    """Return a replica with its data, also if its service has no claims."""
    spec, stack = _get_stable(state, service).spec, get_owner(service)
    mounts = list_data_mounts(spec, slot)
    return VolumeConsumer(spec=spec, stack=stack, has_auto_claims=False, slot=slot, mounts=mounts)


def needs_surroundings(state: State, replica: VolumeConsumer, restored: Collection[str]) -> bool:
    """Return whether a service uses more than a trial offers: other services, data or the host."""
    spec = replica.spec
    own = filter(is_member_state, list_mounts(spec.TaskTemplate))
    restored = {*restored, *(name for mount in own for _, name in list_volume_names(spec, mount))}
    return (
        _depends_on_server(state, spec)
        or any(name.startswith(_HOST_LABELS) for name in spec.Labels)
        or any(map(_reaches_host, list_mounts(spec.TaskTemplate)))
        or any(
            mount.is_written if mount.source.startswith("/") else mount.source not in restored
            for mount in replica.mounts
        )
    )


def _depends_on_server(state: State, spec: ServiceSpec) -> bool:
    """Return whether a service waits for a running one, also through a job such as a migration."""
    specs = [spec]
    for dependent in specs:
        for dependency in parse_dependencies(dependent):
            if dependency.condition is not Condition.COMPLETE:
                return True
            job = find_service(state, dependent, dependency.name)
            specs += [job.spec] if job and job.spec not in specs else []
    return False


def build_trial_task(
    state: State, operation: VolumeOperation, replica: TrialReplica, now_ns: int
) -> Task:
    """Return the task of a replica. Errors: NotFound if its service is gone."""
    service = _get_stable(state, state.services.require(replica.service_id))
    service = operation.upgrade.new if operation.upgrade else service
    location = TaskLocation(replica.slot, operation.target_node_id)
    task = build_one_off(service, _IDLE, location, replica.task_id, now_ns)
    container = (service.spec.TaskTemplate if replica.starts else task.spec).ContainerSpec
    assert container is not None
    staged = {
        volume.name: build_staging_name(operation.id, n)
        for n, volume in enumerate(get_restore(operation).volumes)
        if not volume.is_empty
    }
    mounts = [_replace_mount(service.spec, replica.slot, m, staged) for m in container.Mounts]
    aliases = [alias for network in service.spec.TaskTemplate.Networks for alias in network.Aliases]
    names = [service.spec.Name, get_short_name(service.spec.Name, get_owner(service)), *aliases]
    # A health check or a query may call the service by its name.
    own_names = " ".join(["127.0.0.1", *dict.fromkeys(filter(None, names))])
    container = replace(container, Mounts=mounts, Hosts=[own_names, *container.Hosts])
    if is_replication_group(service.spec):  # tells the member not to wait for the others
        container = replace(container, Env=[*container.Env, "SKEP_TRIAL=1"])
    task = replace(
        task,
        spec=replace(task.spec, ContainerSpec=container, LogDriver=READABLE_LOG),
        service_labels=task.service_labels | {TRIAL_LABEL: ",".join(map("=".join, staged.items()))},
        desired_state=TaskState.COMPLETE,
        log_driver=READABLE_LOG,
        one_off=OneOff(operation_id=operation.id),
    )
    return isolate_task(task, operation)


def isolate_task(task: Task, operation: VolumeOperation) -> Task:
    """Return a trial's task without a network or access to the host, and with a memory limit."""
    container, resources = task.spec.ContainerSpec, task.spec.Resources
    assert container is not None
    limits = (resources and resources.Limits) or Limit()
    if spare_bytes := operation.trial and operation.trial.memory_bytes:
        limits = replace(limits, MemoryBytes=min(limits.MemoryBytes or spare_bytes, spare_bytes))
    mounts = [mount for mount in container.Mounts if not _reaches_host(mount)]
    spec = replace(
        task.spec,
        ContainerSpec=replace(container, Mounts=mounts, Labels={}),
        Networks=[NetworkAttachmentConfig(Target="none")],
        Resources=ResourceRequirements(Limits=limits),
    )
    labels = {k: v for k, v in task.service_labels.items() if not k.startswith(_HOST_LABELS)}
    return replace(task, spec=spec, service_labels={TRIAL_LABEL: "", **labels})


def _get_stable(state: State, service: Service) -> Service:
    """Return a service without its canary, whose faults would count against the backup."""
    rollout = active_rollout(state, service.id)
    return service if rollout is None else stable_service(state, service, rollout)


def _replace_mount(spec: ServiceSpec, slot: int, mount: Mount, staged: Mapping[str, str]) -> Mount:
    """Mount a restored volume's staging volume, an empty one for any other, or a folder to read."""
    kind = mount.Type.lower() or "bind"
    if kind not in ("volume", "cluster"):
        return replace(mount, ReadOnly=True) if kind == "bind" else mount
    names = dict(list_volume_names(spec, mount)) if kind == "volume" else {}
    if staging := staged.get(names.get(slot) or names.get(0, "")):
        return replace(redirect_mount(mount, staging), ReadOnly=mount.ReadOnly)
    return Mount(Type="volume", Target=mount.Target)


def _reaches_host(mount: Mount) -> bool:
    """Return whether a bind mount may have a socket or a device, which work even if read-only."""
    source = mount.Source or ""
    if (mount.Type.lower() or "bind") != "bind":
        return False
    plain = Mount(Type="bind", Source=source, Target=mount.Target)
    is_system_path = to_data_mount(ServiceSpec(), 1, plain) is None
    return source.endswith((".sock", ".socket")) or (
        is_system_path and not source.startswith(_HARMLESS_SYSTEM_FILES)
    )
