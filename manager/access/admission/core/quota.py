"""Compute a scope's quota usage, and reject changes that would exceed the quota.

A service is charged for its maximum task count: its replicas or its autoscaler's maximum, a job's
concurrent tasks, or one task per node. A task is charged for its limit or its reservation,
whichever is higher. A task with an older spec is charged for that spec's resources until it is
replaced. During a canary or blue-green rollout, the stable and new specs are both charged in full.
"""

from __future__ import annotations

import heapq
from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from msgspec.structs import replace

from manager.access.admission.core.review import Review
from manager.orchestrator.core.global_ import meets_constraints
from manager.orchestrator.core.replicated import get_replicas
from manager.orchestrator.core.slots import is_global
from manager.scheduler.core.scopes import may_run_on
from manager.state.core.query import View
from manager.state.core.tables import ROLLOUTS, SERVICES
from manager.state.core.transaction import Transaction
from manager.state.objects.owners import get_owner
from manager.state.objects.rollout import Rollout
from manager.state.objects.service import Service
from manager.state.queries.rollouts import stable_service
from manager.state.queries.scopes import list_scope_objects
from manager.state.queries.specs_in_use import specs_in_use
from manager.state.queries.task_state import is_active
from skep.api.cluster_errors import InvalidSpec
from skep.api.errors import PermissionDenied
from skep.api.go_text import parse_size
from skep.api.labels.autoscale import get_policy
from skep.api.types.auth.access import AccessScope, Quota
from skep.api.types.cluster.runs import TRIAL_LABEL
from skep.api.types.resources import NANO_CPUS_PER_CPU, Limit, ResourceObject, ResourceRequirements
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskSpec

_MAX_CPUS: Final = 10**9


class QuotaUsage(NamedTuple):
    """Totals for a set of tasks: their count, their limits, and how many lack a limit."""

    tasks: int = 0
    nano_cpus: int = 0
    memory_bytes: int = 0
    tasks_without_cpu_limit: int = 0
    tasks_without_memory_limit: int = 0


class QuotaLimits(NamedTuple):
    """A parsed quota, with fields in the same order as `QuotaUsage`. None means unlimited."""

    tasks: int | None
    nano_cpus: int | None
    memory_bytes: int | None


def parse_quota(scope: AccessScope) -> QuotaLimits:
    """Return a scope's quota. Errors: InvalidSpec."""
    quota = scope.Quota or Quota()
    memory_bytes = None if quota.Memory is None else parse_size(quota.Memory)
    if quota.Memory is not None and (memory_bytes is None or not _is_plausible_size(memory_bytes)):
        raise InvalidSpec(f"the memory quota {quota.Memory[:100]!r} is not a size such as 8g")
    if min(quota.Tasks or 0, quota.Stacks or 0) < 0 or not 0 <= (quota.CPUs or 0) <= _MAX_CPUS:
        raise InvalidSpec(f"a quota must not be negative, or above {_MAX_CPUS} CPUs")
    nano_cpus = None if quota.CPUs is None else round(quota.CPUs * NANO_CPUS_PER_CPU)
    return QuotaLimits(quota.Tasks, nano_cpus, memory_bytes)


def _is_plausible_size(memory_bytes: int) -> bool:
    """Return False for a negative size, and for a number such as 16 that lacks its unit."""
    return memory_bytes == 0 or memory_bytes >= 1 << 20


def compute_scope_usage(state: View | Transaction, scope: AccessScope) -> QuotaUsage:
    """Return the quota usage of a scope's services and their one-off tasks."""
    services = list_scope_objects(state, SERVICES, scope)
    usages = [_measure_service(state, scope, s, state.rollouts.get(s.id)) for s in services]
    tasks = (task for service in services for task in state.tasks.by(one_off=service.id))
    # A trial restore must not take the room of a deploy.
    one_offs = (task for task in tasks if TRIAL_LABEL not in task.service_labels)
    return _add([*usages, *(_measure_task(task.spec) for task in one_offs if is_active(task))])


def check_quotas(review: Review) -> None:
    """Reject a change that increases a scope's usage and leaves it over quota.

    Errors:  PermissionDenied.
    """
    tx, scopes = review.tx, review.rights.scopes
    changes: defaultdict[str, list[tuple[QuotaUsage, QuotaUsage]]] = defaultdict(list)
    for old, written in review.list_changes(SERVICES):
        new = None if written is None else tx.services.require(written.id)  # it has an owner now
        scope = None if new is None or new.is_removed else scopes.by_stack.get(get_owner(new))
        if new is None or scope is None or scope.Quota is None:
            continue
        before = (
            QuotaUsage()
            if old is None
            else _measure_service(tx, scope, old, review.get_old(ROLLOUTS, old.id))
        )
        after = _measure_service(tx, scope, new, tx.rollouts.get(new.id))
        _check_has_limits(scope, new.spec.Name, before, after)
        changes[scope.Name].append((before, after))
    for name, pairs in changes.items():
        scope = scopes.by_name[name]
        before, after = map(_add, zip(*pairs, strict=True))
        has_increased = [new > old for old, new in zip(before, after, strict=True)]
        quota = zip(parse_quota(scope), has_increased, strict=False)
        limits = QuotaLimits(*(limit if increased else None for limit, increased in quota))
        if any(limit is not None for limit in limits):
            for excess in iter_quota_violations(compute_scope_usage(tx, scope), limits):
                raise PermissionDenied(f"with this change, the scope {name} would use {excess}")


def iter_quota_violations(usage: QuotaUsage, limits: QuotaLimits) -> Iterator[str]:
    """Describe each resource whose usage exceeds its limit."""
    units = (("tasks", 1), ("CPUs", NANO_CPUS_PER_CPU), ("MiB of memory", 1 << 20))
    for used, limit, (unit, scale) in zip(usage, limits, units, strict=False):
        if limit is not None and used > limit:
            yield f"{used / scale:.10g} {unit}, but its quota allows {limit / scale:.10g}"


def iter_missing_limits(scope: AccessScope, spec: ServiceSpec) -> Iterator[str]:
    """Yield the keys of a scope's quota for which a service's tasks have no limit."""
    limits, task = parse_quota(scope), _measure_task(spec.TaskTemplate)
    if limits.nano_cpus is not None and task.tasks_without_cpu_limit:
        yield "CPUs"
    if limits.memory_bytes is not None and task.tasks_without_memory_limit:
        yield "Memory"


def _check_has_limits(scope: AccessScope, name: str, before: QuotaUsage, after: QuotaUsage) -> None:
    limits = parse_quota(scope)
    lacks_cpus = after.tasks_without_cpu_limit > before.tasks_without_cpu_limit
    lacks_memory = after.tasks_without_memory_limit > before.tasks_without_memory_limit
    for is_lacking, limit, noun, option in (
        (lacks_cpus, limits.nano_cpus, "CPUs", "cpu"),
        (lacks_memory, limits.memory_bytes, "memory", "memory"),
    ):
        if is_lacking and limit is not None:
            raise PermissionDenied(
                f"the scope {scope.Name} has a quota of {noun}, so service {name} needs a limit: "
                f"set --limit-{option}, or deploy.resources.limits in a stack file"
            )


def _measure_service(
    state: View | Transaction, scope: AccessScope, service: Service, rollout: Rollout | None
) -> QuotaUsage:
    if service.is_removed:
        return QuotaUsage()
    if rollout is not None and not rollout.is_finished:
        versions = (service, stable_service(state, service, rollout))
        return _add(_measure_spec(state, scope, service, version.spec, ()) for version in versions)
    resources = service.spec.TaskTemplate.Resources
    was_updated = service.previous_spec or service.update_status
    tasks = state.tasks.by(service=service.id) if was_updated else ()
    older = [_measure_task(t.spec) for t in tasks if is_active(t) and t.spec.Resources != resources]
    # This includes the spec that a failed update would roll back to.
    specs = specs_in_use(state, service)
    usages = [_measure_spec(state, scope, service, spec, older) for spec in specs]
    return QuotaUsage(*map(max, zip(*usages, strict=True)))


def _measure_spec(
    state: View | Transaction,
    scope: AccessScope,
    service: Service,
    spec: ServiceSpec,
    older: Iterable[QuotaUsage],
) -> QuotaUsage:
    """Return a spec's worst-case usage, in which the largest older tasks still hold slots."""
    count = _count_tasks(state, scope, replace(service, spec=spec))
    task = _measure_task(spec.TaskTemplate)
    surpluses = (
        [max(old - new, 0) for old in amounts] for new, *amounts in zip(task, *older, strict=True)
    )
    return QuotaUsage(
        *(
            count * new + sum(heapq.nlargest(count, surplus))
            for new, surplus in zip(task, surpluses, strict=True)
        )
    )


def _count_tasks(state: View | Transaction, scope: AccessScope, service: Service) -> int:
    if is_global(service):
        nodes = state.nodes.scan()
        return max(sum(may_run_on(scope, n) and meets_constraints(service, n) for n in nodes), 1)
    if (job := service.spec.Mode.ReplicatedJob) is not None:
        # A cron job's current run keeps its tasks when the job is scaled down.
        live_count = sum(map(is_active, state.tasks.by(service=service.id)))
        return max(min(job.MaxConcurrent or 0, job.TotalCompletions or 0), live_count)
    policy = get_policy(service.spec)
    return max(get_replicas(service.spec), 0 if policy is None else policy.max_replicas)


def _measure_task(spec: TaskSpec) -> QuotaUsage:
    resources = spec.Resources or ResourceRequirements()
    limit, reserved = resources.Limits or Limit(), resources.Reservations or ResourceObject()
    return QuotaUsage(
        tasks=1,
        nano_cpus=max(limit.NanoCPUs, reserved.NanoCPUs),
        memory_bytes=max(limit.MemoryBytes, reserved.MemoryBytes),
        tasks_without_cpu_limit=int(not limit.NanoCPUs),
        tasks_without_memory_limit=int(not limit.MemoryBytes),
    )


def _add(usages: Iterable[QuotaUsage]) -> QuotaUsage:
    return QuotaUsage(*map(sum, zip(QuotaUsage(), *usages, strict=True)))
