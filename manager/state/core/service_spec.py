"""Normalize service specs, and fill in defaults."""

from __future__ import annotations

from msgspec.structs import replace

from skep.api.types.cluster_networks import EndpointSpec, PortConfig, PublishMode, ResolutionMode
from skep.api.types.container_spec import ContainerSpec, DNSConfig
from skep.api.types.containers import BindOptions, Mount
from skep.api.types.resources import Limit, ResourceObject, ResourceRequirements
from skep.api.types.services import (
    FailureAction,
    GlobalService,
    ReplicatedJob,
    ReplicatedService,
    ServiceMode,
    ServiceSpec,
    UpdateConfig,
    UpdateOrder,
)
from skep.api.types.tasks import Placement, RestartCondition, RestartPolicy, RuntimeType, TaskSpec
from skep.process.times import SECOND_NS

STOP_GRACE_PERIOD_NS = 10 * SECOND_NS
RESTART_DELAY_NS = 5 * SECOND_NS
MONITOR_NS = 5 * SECOND_NS
REPLICA_LIMIT = 100_000
"""The maximum number of tasks per service. It is the size benchmarked with 5,000 nodes."""


def normalize_spec(spec: ServiceSpec) -> ServiceSpec:
    """Return the spec in the canonical form in which it is stored, as in Docker.

    Equivalent specs compare equal afterwards, so a no-op update replaces no tasks.
    """
    if spec.TaskTemplate.PluginSpec is not None and spec.Mode == ServiceMode():
        spec = replace(spec, Mode=ServiceMode(Global=GlobalService()))
    return replace(
        spec,
        TaskTemplate=_normalize_task(spec.TaskTemplate),
        Mode=_normalize_mode(spec.Mode),
        UpdateConfig=_normalize_update(spec.UpdateConfig),
        RollbackConfig=_normalize_update(spec.RollbackConfig),
        EndpointSpec=_normalize_endpoint(spec.EndpointSpec),
    )


def with_defaults(spec: ServiceSpec) -> ServiceSpec:
    """Return the spec with defaults for missing values (`insertDefaults`)."""
    is_job = spec.Mode.ReplicatedJob is not None or spec.Mode.GlobalJob is not None
    return replace(
        spec,
        TaskTemplate=_task_with_defaults(spec.TaskTemplate, is_job=is_job),
        UpdateConfig=None if is_job else _update_with_defaults(spec.UpdateConfig),
        RollbackConfig=None if is_job else _update_with_defaults(spec.RollbackConfig),
        EndpointSpec=_normalize_endpoint(spec.EndpointSpec or EndpointSpec()),
    )


def stop_grace_ns(task: TaskSpec) -> int:
    """Return a task's `--stop-grace-period`: the time before its container is killed."""
    grace = None if task.ContainerSpec is None else task.ContainerSpec.StopGracePeriod
    return STOP_GRACE_PERIOD_NS if grace is None else grace


def _normalize_task(task: TaskSpec) -> TaskSpec:
    container = task.ContainerSpec
    if container is not None:
        container = replace(
            container,
            Isolation=container.Isolation.lower() or "default",
            Mounts=[_normalize_mount(mount) for mount in container.Mounts],
        )
    restart = task.RestartPolicy
    if restart is not None and not restart.Condition:
        restart = replace(restart, Condition=RestartCondition.ANY.value)
    return replace(
        task,
        ContainerSpec=container,
        RestartPolicy=restart,
        Runtime=task.Runtime or RuntimeType.CONTAINER.value,
    )


def _normalize_mount(mount: Mount) -> Mount:
    options = mount.BindOptions
    if isinstance(options, BindOptions) and isinstance(options.Propagation, str):
        options = replace(options, Propagation=options.Propagation.lower())
    return replace(mount, Type=mount.Type.lower() or "bind", BindOptions=options)


def _normalize_mode(mode: ServiceMode) -> ServiceMode:
    if mode.Global is not None or mode.GlobalJob is not None:
        return mode
    if mode.ReplicatedJob is not None:
        max_concurrent = mode.ReplicatedJob.MaxConcurrent
        max_concurrent = 1 if max_concurrent is None else max_concurrent
        total = mode.ReplicatedJob.TotalCompletions
        total = max_concurrent if total is None else total
        return ServiceMode(
            ReplicatedJob=ReplicatedJob(MaxConcurrent=max_concurrent, TotalCompletions=total)
        )
    replicas = None if mode.Replicated is None else mode.Replicated.Replicas
    return ServiceMode(Replicated=ReplicatedService(Replicas=1 if replicas is None else replicas))


def _normalize_update(config: UpdateConfig | None) -> UpdateConfig | None:
    if config is None:
        return None
    return replace(
        config,
        FailureAction=config.FailureAction or FailureAction.PAUSE.value,
        Order=config.Order or UpdateOrder.STOP_FIRST.value,
    )


def _normalize_endpoint(spec: EndpointSpec | None) -> EndpointSpec | None:
    if spec is None:
        return None
    return EndpointSpec(
        Mode=spec.Mode or ResolutionMode.VIP.value,
        Ports=[_normalize_port(port) for port in spec.Ports],
    )


def _normalize_port(port: PortConfig) -> PortConfig:
    return replace(
        port,
        Protocol=port.Protocol.lower() or "tcp",
        PublishMode=port.PublishMode.lower() or PublishMode.INGRESS.value,
    )


def _task_with_defaults(task: TaskSpec, *, is_job: bool) -> TaskSpec:
    resources = task.Resources or ResourceRequirements()
    return replace(
        task,
        ContainerSpec=None
        if task.ContainerSpec is None
        else _container_with_defaults(task.ContainerSpec),
        Resources=replace(
            resources,
            Limits=resources.Limits or Limit(),
            Reservations=resources.Reservations or ResourceObject(),
        ),
        RestartPolicy=_restart_with_defaults(task.RestartPolicy or RestartPolicy(), is_job=is_job),
        Placement=task.Placement or Placement(),
    )


def _container_with_defaults(container: ContainerSpec) -> ContainerSpec:
    grace = container.StopGracePeriod
    return replace(
        container,
        StopGracePeriod=STOP_GRACE_PERIOD_NS if grace is None else grace,
        DNSConfig=container.DNSConfig or DNSConfig(),
    )


def _restart_with_defaults(policy: RestartPolicy, *, is_job: bool) -> RestartPolicy:
    default = RestartCondition.ON_FAILURE if is_job else RestartCondition.ANY
    return replace(
        policy,
        Condition=policy.Condition or default.value,
        Delay=RESTART_DELAY_NS if policy.Delay is None else policy.Delay,
        MaxAttempts=0 if policy.MaxAttempts is None else policy.MaxAttempts,
    )


def _update_with_defaults(config: UpdateConfig | None) -> UpdateConfig:
    if config is None:
        config = UpdateConfig(Parallelism=1)
    config = _normalize_update(config) or config
    return replace(config, Monitor=config.Monitor or MONITOR_NS)
