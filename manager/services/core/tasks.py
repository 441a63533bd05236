"""Validate the spec of tasks."""

from __future__ import annotations

from manager.scheduler.core.constraint import parse_constraints
from manager.scheduler.core.requirements import PREFERENCE_LIMIT
from manager.services.core.containers import check_container
from manager.services.core.references import check_references
from manager.services.core.resources import check_resources
from manager.state.core.names import quoted
from skep.api.cluster_errors import InvalidSpec, Unimplemented
from skep.api.container_templates import SAMPLE_CONTEXT, TemplateContext
from skep.api.errors import InvalidArgument
from skep.api.templates.limits import Budget
from skep.api.types.tasks import Placement, RestartCondition, RestartPolicy, RuntimeType, TaskSpec

_CONSTRAINT_LIMIT = 5000


def check_task_spec(
    spec: TaskSpec, context: TemplateContext = SAMPLE_CONTEXT, budget: Budget | None = None
) -> None:
    """Reject tasks that could never run. Errors: InvalidArgument, Unimplemented."""
    check_resources(spec.Resources)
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


def _check_runtime(spec: TaskSpec) -> None:
    if spec.Runtime == RuntimeType.ATTACHMENT:
        raise Unimplemented("RuntimeSpec: unimplemented runtime in service spec")
    if spec.Runtime not in ("", RuntimeType.CONTAINER, RuntimeType.PLUGIN):
        raise InvalidArgument("unsupported runtime")
    is_plugin = spec.Runtime == RuntimeType.PLUGIN
    foreign_spec = spec.ContainerSpec if is_plugin else spec.PluginSpec
    if foreign_spec is not None or spec.NetworkAttachmentSpec is not None:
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
