"""Dependencies between services: `skep.depends_on=db:healthy,migrate:complete`.

A *client* also depends on each database whose password it has (database_passwords.py).
Two things hold a client's new tasks back, while its old tasks keep serving:

- Every update begins after the updates of the client's dependencies, direct or not: their new
  tasks must meet the conditions first. rollout_order.py continues this order in a rollout.
- A release first starts only while the declared conditions are met (started_releases.py).
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from manager.orchestrator.core.anchors import describe_awaited_node
from manager.orchestrator.core.completion import has_completed
from manager.orchestrator.core.data_copies import describe_awaited_copy
from manager.orchestrator.core.database_passwords import (
    describe_lockout_wait,
    list_databases,
    would_lock_out,
)
from manager.orchestrator.core.started_releases import (
    has_started,
    list_unstarted_versions,
    list_waiting_versions,
)
from manager.orchestrator.core.update_state import (
    count_ready_new_tasks,
    get_change_ns,
    has_begun,
    has_undone,
    is_changing,
    is_rolling_back,
    is_stalled,
    is_unsettled,
)
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.replication import find_serving_primary, is_replication_group
from manager.state.queries.rollouts import active_rollout
from manager.state.queries.stacks import keeps_old_behavior, list_services
from manager.state.queries.targets import is_target
from manager.state.queries.task_groups import count_matching, group_tasks, select_tasks
from skep.api.behavior_changes.v0_6 import ORDERED_UPDATES
from skep.api.labels.autoscale import is_scaled_automatically
from skep.api.labels.table.services import (
    DEPENDS_ON,
    MAX_DEPENDENCIES_LENGTH,
    SCHEDULE,
    Condition,
    Dependency,
    parse_dependency,
    split_dependencies,
)
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.api.types.services import ServiceSpec
from skep.api.types.tasks import TaskState


def parse_dependencies(spec: ServiceSpec) -> list[Dependency]:
    """Return a service's dependencies, skipping invalid entries stored by older Skep versions."""
    text = spec.Labels.get(DEPENDS_ON.name)
    return [*filter(None, map(parse_dependency, split_dependencies(text)))] if text else []


def uses_new_syntax(spec: ServiceSpec) -> bool:
    """Return whether Skep 0.2.0 would reject the label, or parse it differently."""
    text = spec.Labels.get(DEPENDS_ON.name, "")
    if len(text) > MAX_DEPENDENCIES_LENGTH:
        return False
    items = [item.strip() for item in text.split(",")] if text.strip() else []
    return items != split_dependencies(text) or any(
        item.partition(":")[2] not in ("", *Condition) and parse_dependency(item) for item in items
    )


class Dependents:
    """An index from a service name to the services that depend on it."""

    def __init__(self) -> None:
        self._names_by_id: dict[str, set[str]] = {}
        self._ids_by_name: dict[str, set[str]] = {}

    def __bool__(self) -> bool:
        return bool(self._names_by_id)

    def __contains__(self, service_id: str) -> bool:
        return service_id in self._names_by_id

    def track(self, service: Service) -> None:
        """Record the dependencies of a new, changed or removed service."""
        for name in self._names_by_id.pop(service.id, ()):
            self._ids_by_name[name].discard(service.id)
            if not self._ids_by_name[name]:
                del self._ids_by_name[name]
        if service.is_removed or not DEPENDS_ON.is_set(service.spec.Labels):
            return
        names = self._names_by_id[service.id] = set()
        for dependency in parse_dependencies(service.spec):
            names.update(map(str.lower, _list_full_names(service.spec, dependency.name)))
        for name in names:
            self._ids_by_name.setdefault(name, set()).add(service.id)

    def find(self, service_name: str) -> list[str]:
        """Return the ids of the services that may depend on the service with this name."""
        return sorted(self._ids_by_name.get(service_name.lower(), ()))


def check_cycles(tx: Transaction, service: Service) -> None:
    """Reject a dependency cycle that includes the service. Errors: InvalidSpec."""
    # Breadth-first search. Maps each visited service id to the service that depends on it.
    required_by: dict[str, Service] = {}
    queue = [service]
    for dependent in queue:
        for dependency in parse_dependencies(dependent.spec):
            target = find_service(tx, dependent.spec, dependency.name)
            if target is None or target.id in required_by:
                continue
            required_by[target.id] = dependent
            queue.append(target)
            if target.id == service.id:
                cycle = [service, dependent]
                while cycle[-1].id != service.id:
                    cycle.append(required_by[cycle[-1].id])
                names = " -> ".join(member.spec.Name for member in reversed(cycle))
                raise DEPENDS_ON.error(f"these services depend on one another: {names}")


class DependencyWait(NamedTuple):
    """The one reason why a service's new tasks wait; "" if they do not.

    held_versions:  the earlier spec versions whose tasks must not start either.
    awaited_id:     the service whose update comes first, if that is the reason.
    is_for_node:    the tasks wait for a down node, rather than for a dependency.
    is_for_data:    a data copy is not ready, so no task may even be created.
    """

    reason: str = ""
    held_versions: frozenset[int] = frozenset()
    awaited_id: str = ""
    is_for_node: bool = False
    is_for_data: bool = False


def find_wait(view: View | Transaction, service: Service) -> DependencyWait:
    """Return why a service's new tasks must wait. Restarts, moves and scaling never do.

    An update also waits for a down node whose tasks could not reach the new tasks (anchors.py).
    """
    if copy := describe_awaited_copy(view, service, lambda: has_started(view, service)):
        return DependencyWait(copy, list_unstarted_versions(view, service), is_for_data=True)
    if wait := _find_awaited_update(view, service):
        return wait._replace(held_versions=list_waiting_versions(view, service))
    unmet = next(_iter_unmet(view, service), None)
    held_versions = list_unstarted_versions(view, service) if unmet else frozenset()
    if unmet and not has_started(view, service):
        return DependencyWait(f"{unmet.name} to be {unmet.condition}", held_versions)
    node = describe_awaited_node(view, service)
    return DependencyWait(node, held_versions, is_for_node=bool(node))


def _iter_unmet(view: View | Transaction, service: Service) -> Iterator[Dependency]:
    for dependency in () if service.is_removed else parse_dependencies(service.spec):
        target = find_service(view, service.spec, dependency.name)
        if not meets_condition(view, target, dependency.condition):
            yield dependency


def _find_awaited_update(view: View | Transaction, client: Service) -> DependencyWait | None:
    """Return the wait for a dependency whose update comes before the client's."""
    databases = [] if client.is_removed else list_databases(view, client)
    for database in databases:
        # The server's answer decides, even if the database's update has failed or was undone.
        if would_lock_out(view, database, client):
            reason = describe_lockout_wait(view, database, client)
            return DependencyWait(reason, awaited_id=database.id)
    has_dependencies = databases or DEPENDS_ON.is_set(client.spec.Labels)
    if not has_dependencies or client.is_removed or not _is_update_pending(view, client):
        return None
    for dependency, service in list_predecessors(view, client):
        is_forward = is_changing(view, client) and not is_rolling_back(client)
        if is_forward and has_undone(view, service, get_change_ns(view, client)):
            reason = f"{dependency.name}, which has rolled back its part of this change"
            return DependencyWait(reason, awaited_id=service.id)
        # An undo must be quick, and so needs only one task that it can talk to.
        needed = Condition.STARTED if is_rolling_back(client) else dependency.condition
        if awaits_update(view, client, service, needed):
            reason = f"the new tasks of {dependency.name} to be {dependency.condition}"
            return DependencyWait(reason, awaited_id=service.id)
    return None


def _is_update_pending(view: View | Transaction, service: Service) -> bool:
    if service.job is not None:
        return not has_started(view, service)
    if is_rolling_back(service):
        return True  # tasks of the restored spec may have run all along
    if has_begun(view, service):
        return False
    return is_changing(view, service) or not has_started(view, service)


def list_predecessors(
    view: View | Transaction, client: Service
) -> list[tuple[Dependency, Service]]:
    """Return the client's unsettled dependencies, direct or not. Their updates come first.

    A cycle orders nothing. A database, for example, may depend on a client of its password.
    """
    if keeps_old_behavior(view, client.spec, ORDERED_UPDATES):
        return []
    return [
        (dependency, service)
        for dependency, service in collect_dependencies(view, client)
        if is_unsettled(view, service) and not _depends_on(view, service, client)
    ]


def awaits_update(
    view: View | Transaction, client: Service, service: Service, condition: Condition
) -> bool:
    """Return whether a client has to wait for the new tasks of a dependency.

    An update that has stalled holds back neither a later command nor a rollback.
    """
    if not is_changing(view, service):
        return False
    needs_one = (
        condition is not Condition.HEALTHY
        or is_replication_group(service.spec)
        or active_rollout(view, service.id) is not None
    )
    desired_count = _count_desired_tasks(view, service)
    needed_count = min(desired_count, 1) if needs_one else desired_count
    if count_ready_new_tasks(view, service) >= needed_count:
        return False
    is_later = get_change_ns(view, client) > get_change_ns(view, service)
    return not ((is_later or is_rolling_back(client)) and _is_blocked(view, service))


def _is_blocked(view: View | Transaction, service: Service) -> bool:
    """Return whether a service's update, or an update that it may wait for, has stalled."""
    dependencies = (other for _, other in collect_dependencies(view, service))
    return any(
        is_stalled(view, other) or _lacks_dependency(view, other)
        for other in (service, *dependencies)
        if is_changing(view, other)
    )


def _lacks_dependency(view: View | Transaction, service: Service) -> bool:
    """Return whether an update waits for something that no other update is about to bring."""
    targets = (find_service(view, service.spec, d.name) for d in _iter_unmet(view, service))
    is_missing = any(target is None or not is_changing(view, target) for target in targets)
    return (is_missing and not has_started(view, service)) or bool(
        describe_awaited_node(view, service)
    )


def _depends_on(view: View | Transaction, service: Service, other: Service) -> bool:
    return any(target.id == other.id for _, target in collect_dependencies(view, service))


def collect_dependencies(
    view: View | Transaction, client: Service
) -> list[tuple[Dependency, Service]]:
    """Return each direct or indirect dependency that exists, the nearest first."""
    found: dict[str, tuple[Dependency, Service]] = {}
    queue = [client]
    for service in queue:
        spec, databases = service.spec, list_databases(view, service)
        declared = [(d, find_service(view, spec, d.name)) for d in parse_dependencies(spec)]
        derived = [(Dependency(db.spec.Name, Condition.HEALTHY), db) for db in databases]
        for dependency, target in (*declared, *derived):
            if target is not None and target.id not in found:
                found[target.id] = dependency, target
                queue.append(target)
    return [*found.values()]


def find_service(view: View | Transaction, spec: ServiceSpec, name: str) -> Service | None:
    """Return the service with this name, looking in the stack of `spec` first."""
    for full_name in _list_full_names(spec, name):
        matches = view.services.by(name=full_name)
        if matches:
            return matches[0]
    return None


def _list_full_names(spec: ServiceSpec, name: str) -> tuple[str, ...]:
    stack = spec.Labels.get(NAMESPACE_LABEL, "")
    return (f"{stack}_{name}", name) if stack else (name,)


def meets_condition(
    view: View | Transaction, service: Service | None, condition: Condition
) -> bool:
    """Return whether a service meets the condition; False if the service does not exist."""
    if service is None:
        return False
    if is_skipped(service):
        return True
    if is_scaled_automatically(service.spec) and not _count_desired_tasks(view, service):
        # It starts on demand, and its dependents may be its only clients, so do not wait for it.
        return condition is not Condition.COMPLETE
    if is_replication_group(service.spec) and condition is not Condition.COMPLETE:
        # Clients need only the primary, and must not wait for a member on a lost node.
        return find_serving_primary(view, view.tasks.by(service=service.id)) is not None
    return _meets_by_tasks(view, service, condition)


def _meets_by_tasks(view: View | Transaction, service: Service, condition: Condition) -> bool:
    match condition:
        case Condition.STARTED:
            return count_matching(view, service.id, _has_run) > 0
        case Condition.HEALTHY:
            return _count_healthy(view, service) >= max(_count_desired_tasks(view, service), 1)
        case Condition.COMPLETE:
            if service.job is None:
                return False
            iteration = service.job.iteration
            completed = count_matching(view, service.id, _is_complete_in_run, iteration)
            return completed >= max(_count_desired_tasks(view, service, iteration), 1)


def _has_run(task: Task) -> bool:
    return bool(task.running_ns) or has_completed(task)


def _is_complete_in_run(task: Task, iteration: int) -> bool:
    return task.job_iteration == iteration and task.status.State is TaskState.COMPLETE


def _count_healthy(view: View | Transaction, service: Service) -> int:
    # A setup task may be healthy only briefly before it exits, so count completed tasks.
    done = select_tasks(view, service.id, has_completed)
    slots = {task.slot_name for task in done if task.spec == service.spec.TaskTemplate}
    return count_matching(view, service.id, is_target) + len(slots)


def is_skipped(service: Service) -> bool:
    """Return whether a job does not run: a rollback has restored it, or it has no copy to clean."""
    job = service.job
    return job is not None and job.is_waiting and not SCHEDULE.is_set(service.spec.Labels)


def _count_desired_tasks(
    view: View | Transaction, service: Service, iteration: int | None = None
) -> int:
    """Return the number of tasks that a fully deployed service has, or one run of a job."""
    mode = service.spec.Mode
    if mode.ReplicatedJob is not None:
        max_concurrent = mode.ReplicatedJob.MaxConcurrent
        total = mode.ReplicatedJob.TotalCompletions
        return (1 if max_concurrent is None else max_concurrent) if total is None else total
    if mode.Global is not None or mode.GlobalJob is not None:
        with group_tasks(view, service.id, _get_desired_node_id, iteration) as nodes:
            return len(nodes)
    replicated = mode.Replicated
    return 1 if replicated is None or replicated.Replicas is None else replicated.Replicas


def _get_desired_node_id(task: Task, iteration: int | None) -> str | None:
    is_desired = task.desired_state <= TaskState.COMPLETE
    return task.node_id if is_desired and iteration in (None, task.job_iteration) else None


def list_dependencies_on(view: View | Transaction, service: Service) -> list[Dependency]:
    """Return the dependencies on a service that are declared within its stack."""
    return [
        dependency
        for other in list_services(view, service.spec.Labels.get(NAMESPACE_LABEL, ""))
        for dependency in parse_dependencies(other.spec)
        if (target := find_service(view, other.spec, dependency.name)) and target.id == service.id
    ]
