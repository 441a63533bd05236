"""Show autoscaled services: their readings, their decisions, and why they cannot scale."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass

from manager.autoscale.core.admission import describe_policy_error
from manager.autoscale.core.autoscaler import Evaluation
from manager.autoscale.core.count import can_store_decisions
from manager.orchestrator.core.replicated import get_replicas
from manager.routing.env import ClusterEnv
from manager.state.core.query import View
from manager.state.objects.service import Service
from manager.state.refs import resolve_service
from skep.api.errors import NotFound
from skep.api.labels.autoscale import get_policy
from skep.api.labels.table.autoscale import AUTOSCALE_MAX
from skep.api.types.cluster.autoscale import AutoscalerStatus
from skep.api.types.tasks import TaskState


@dataclass(frozen=True, kw_only=True)
class AutoscaleEnv(ClusterEnv):
    """A `ClusterEnv` with the leader's latest evaluation of each autoscaled service."""

    scaling_evaluations: Callable[[], Mapping[str, Evaluation] | None] = lambda: None


class NotAutoscaled(NotFound):
    """The service has no autoscaling labels."""

    def __init__(self, name: str) -> None:
        super().__init__(
            f"service {name} is not autoscaled: set the label {AUTOSCALE_MAX} and a target, "
            "such as skep.autoscale.cpu"
        )


def list_autoscalers(env: AutoscaleEnv) -> list[AutoscalerStatus]:
    """Return all autoscaled services, sorted by name. Only the leader has their readings."""
    view, evaluations = env.store.view(), env.scaling_evaluations() or {}
    services = (
        service for service in view.services.by(label=AUTOSCALE_MAX.name) if not service.is_removed
    )
    statuses = (_to_api(view, service, evaluations.get(service.id)) for service in services)
    return sorted(statuses, key=lambda status: status.Service)


def inspect_autoscaler(env: AutoscaleEnv, ref: str) -> AutoscalerStatus:
    """Return one autoscaled service. Errors: NoSuchService, AmbiguousRef, NotAutoscaled."""
    view = env.store.view()
    service = resolve_service(view.services, ref)
    if not AUTOSCALE_MAX.is_set(service.spec.Labels):
        raise NotAutoscaled(service.spec.Name)
    return _to_api(view, service, (env.scaling_evaluations() or {}).get(service.id))


def _to_api(view: View, service: Service, evaluation: Evaluation | None) -> AutoscalerStatus:
    policy, replicas = get_policy(service.spec), get_replicas(service.spec)
    if policy is None:
        evaluation = Evaluation(
            replicas=replicas, metrics=[], problem=describe_policy_error(service.spec)
        )
    elif not can_store_decisions(view):
        problem = "autoscaling needs a newer version of Skep on all managers"
        evaluation = Evaluation(replicas=replicas, metrics=[], problem=problem)
    elif evaluation is None:
        evaluation = Evaluation(replicas=replicas, metrics=[], message="not measured yet")
    problems = evaluation.problem, _describe_unplaced_tasks(view, service)
    return AutoscalerStatus(
        ID=service.id,
        Service=service.spec.Name,
        Replicas=replicas,
        Min=replicas if policy is None else policy.min_replicas,
        Max=replicas if policy is None else policy.max_replicas,
        IsPaused=policy is not None and policy.is_paused,
        Metrics=evaluation.metrics,
        Message=evaluation.message,
        Problem="; ".join(filter(None, problems)),
        Decisions=service.scaling_decisions[::-1],
    )


def _describe_unplaced_tasks(view: View, service: Service) -> str:
    reasons = [
        task.status.Err
        for task in view.tasks.by(service=service.id)
        if task.status.State is TaskState.PENDING and task.desired_state <= TaskState.RUNNING
        if task.status.Err
    ]
    return f"tasks without a node: {len(reasons)}, {reasons[0]}" if reasons else ""
