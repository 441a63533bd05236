"""Validate a task spec: its resources, restart policy, placement, secrets and configs."""

from __future__ import annotations

from manager.scheduler.core.constraint import parse_constraints
from manager.scheduler.core.requirements import PREFERENCE_LIMIT
from manager.services.core.containers import check_container
from manager.state.core.names import quoted
from skep.api.cluster_errors import InvalidSpec, Unimplemented
from skep.api.container_templates import SAMPLE_CONTEXT, TemplateContext
from skep.api.errors import InvalidArgument
from skep.api.templates.limits import Budget
from skep.api.types.container_spec import ContainerSpec
from skep.api.types.resources import GenericResource, ResourceRequirements
from skep.api.types.secrets import FileTarget
from skep.api.types.tasks import Placement, RestartCondition, RestartPolicy, RuntimeType, TaskSpec

_CONSTRAINT_LIMIT = 5000
_MIN_NANO_CPUS = 10**6
_MIN_MEMORY_BYTES = 4 << 20


class _TargetFiles:
    """Detects two references that have the same target file."""

    def __init__(self, noun: str) -> None:
        self._noun = noun
        self._owners: dict[str, str] = {}

    def add(
        self, ref_id: str, name: str, file: FileTarget | None, *, is_runtime_target: bool
    ) -> None:
        """Record a reference. A runtime target, such as a credential spec, needs no file."""
        noun = self._noun
        if not ref_id or not name:
            raise InvalidSpec(f"malformed {noun} reference")
        if file is None:
            if not is_runtime_target:
                raise InvalidSpec(f"malformed {noun} reference, no target provided")
            return
        if not file.Name:
            raise InvalidSpec(f"malformed file {noun} reference, invalid target file name provided")
        if file.Name in self._owners:
            raise InvalidSpec(
                f"{noun} references '{self._owners[file.Name]}' and '{name}' have a conflicting "
                f"target: '{file.Name}'"
            )
        self._owners[file.Name] = name


def check_task_spec(
    spec: TaskSpec, context: TemplateContext = SAMPLE_CONTEXT, budget: Budget | None = None
) -> None:
    """Reject tasks that could never run. Errors: InvalidArgument, Unimplemented."""
    _check_resources(spec.Resources)
    if spec.RestartPolicy is not None:
        _check_restart(spec.RestartPolicy)
    if spec.Placement is not None:
        _check_placement(spec.Placement)
    _check_runtime(spec)
    if spec.PluginSpec is not None:
        return  # see `check_plugin_service`
    if spec.ContainerSpec is None:
        raise InvalidSpec("ContainerSpec: image reference must be provided")
    check_references(spec.ContainerSpec)
    check_container(spec.ContainerSpec, context, budget)


def check_references(container: ContainerSpec) -> None:
    """Reject malformed or conflicting references to secrets and configs. Errors: InvalidSpec."""
    secrets = _TargetFiles("secret")
    for secret in container.Secrets:
        secrets.add(secret.SecretID, secret.SecretName, secret.File, is_runtime_target=False)
    configs = _TargetFiles("config")
    for config in container.Configs:
        is_runtime_target = config.Runtime is not None
        configs.add(
            config.ConfigID, config.ConfigName, config.File, is_runtime_target=is_runtime_target
        )


def _check_runtime(spec: TaskSpec) -> None:
    if spec.Runtime == RuntimeType.ATTACHMENT:
        raise Unimplemented("RuntimeSpec: unimplemented runtime in service spec")
    if spec.Runtime not in ("", RuntimeType.CONTAINER, RuntimeType.PLUGIN):
        raise InvalidArgument("unsupported runtime")
    is_plugin = spec.Runtime == RuntimeType.PLUGIN
    other_runtime_spec = spec.ContainerSpec if is_plugin else spec.PluginSpec
    if other_runtime_spec is not None or spec.NetworkAttachmentSpec is not None:
        raise InvalidArgument("mismatched Runtime and *Spec fields")
    if is_plugin and spec.PluginSpec is None:
        raise InvalidArgument("plugin spec must be set")


def _check_restart(policy: RestartPolicy) -> None:
    if policy.Condition and policy.Condition not in set(RestartCondition):
        raise InvalidArgument(f"invalid RestartCondition: {quoted(policy.Condition)}")
    if policy.Delay is not None and policy.Delay < 0:
        raise InvalidSpec("TaskSpec: restart-delay cannot be negative")
    if policy.Window is not None and policy.Window < 0:
        raise InvalidSpec("TaskSpec: restart-window cannot be negative")


def _check_placement(placement: Placement) -> None:
    for noun, count, limit in (
        ("preferences", len(placement.Preferences), PREFERENCE_LIMIT),
        ("constraints", len(placement.Constraints), _CONSTRAINT_LIMIT),
    ):
        if count > limit:
            raise InvalidSpec(f"Placement: {count} {noun}, the limit is {limit}")
    parse_constraints(placement.Constraints)


def _check_resources(resources: ResourceRequirements | None) -> None:
    """Reject resources with which no container could run. Errors: InvalidSpec."""
    if resources is None:
        return
    for part in (resources.Limits, resources.Reservations):
        if part is not None:
            _check_amounts(part.NanoCPUs, part.MemoryBytes)
    if resources.Limits is not None and resources.Limits.Pids < 0:
        raise InvalidSpec(f"invalid pids limit {resources.Limits.Pids}: Must not be negative")
    if resources.Reservations is not None:
        for resource in resources.Reservations.GenericResources:
            _check_generic(resource)
    _check_swap(resources)


def _check_amounts(nano_cpus: int, memory_bytes: int) -> None:
    if nano_cpus and nano_cpus < _MIN_NANO_CPUS:
        raise InvalidSpec(
            f"invalid cpu value {_format_number(nano_cpus / 10**9)}: "
            f"Must be at least {_format_number(_MIN_NANO_CPUS / 10**9)}"
        )
    if memory_bytes and memory_bytes < _MIN_MEMORY_BYTES:
        raise InvalidSpec(f"invalid memory value {memory_bytes}: Must be at least 4MiB")


def _format_number(number: float) -> str:
    return repr(number).removesuffix(".0")


def _check_swap(resources: ResourceRequirements) -> None:
    if resources.SwapBytes is not None:
        if resources.SwapBytes < -1:
            raise InvalidSpec(f"invalid swap value {resources.SwapBytes}: Must be at least -1")
        if resources.Limits is None or not resources.Limits.MemoryBytes:
            raise InvalidSpec("a swap limit can only be used together with a memory limit")
    swappiness = resources.MemorySwappiness
    if swappiness is not None and not -1 <= swappiness <= 100:
        raise InvalidSpec(f"invalid memory swappiness {swappiness}: Must be from -1 to 100")


def _check_generic(resource: GenericResource) -> None:
    named = resource.NamedResourceSpec
    if named is not None:
        if not named.Kind or not named.Value:
            raise InvalidSpec("a generic resource by name needs a kind and a name")
        return
    discrete = resource.DiscreteResourceSpec
    if discrete is None or not discrete.Kind:
        raise InvalidSpec("a generic resource needs a kind and a number")
    if discrete.Value <= 0:
        raise InvalidSpec(f"generic resource {discrete.Kind}: the number must be positive")
