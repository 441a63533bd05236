"""Refuse a deploy or a rollback that would give a volume or a folder a second writer."""

from __future__ import annotations

from collections.abc import Iterator

from msgspec.structs import replace

from manager.orchestrator.claims.core.admission import explain_database_replicas
from manager.orchestrator.claims.core.consumers import list_slots
from manager.orchestrator.claims.core.placement import find_pin
from manager.orchestrator.claims.core.writers import (
    build_slot,
    get_data_defaults,
    hide_rival,
    ignores_guesses,
    is_same_data,
    list_roots,
    may_write_to,
    to_service_writer,
    wants_tasks,
    with_private_data,
)
from manager.orchestrator.core.slots import list_eligible_node_ids
from manager.stacks.checks.comparison import Comparison
from manager.stacks.core.remarks import Remark, build_data_hazard
from manager.state.objects.owners import get_owner
from manager.state.objects.service import Service
from manager.state.queries.mounts import list_mounts
from manager.state.queries.stacks import list_services
from skep.api.types.data.claims import describe_data
from skep.api.types.deploys.stacks import StackDefaults
from skep.api.types.tasks import TaskState
from skep.api.writer_index import WriterIndex
from skep.api.writers import WriteConflict, Writer


def check_writers(comparison: Comparison) -> Iterator[Remark]:
    """Yield an error for each changed service that a node would refuse.

    A conflict is only a hazard if the deploy leaves the service alone, or if the stack's defaults
    or the compatibility level permit it.
    """
    services = [*filter(_may_write, list_services(comparison.tx, comparison.stack))]
    if not services:
        return
    writers = _PlannedWriters(comparison, services)
    changed_ids = {*comparison.created_ids, *(watched.id for watched in comparison.watched)}
    for service in (s for s in services if s.id not in comparison.pruned_ids):
        slot = build_slot(service, 1, comparison.rules.defaults)
        refusal = slot and explain_database_replicas(comparison.tx, service, slot)
        refusal = refusal or writers.explain_conflict(service, is_enforced=True)
        if refusal and service.id in changed_ids:
            yield Remark.error(f"service {service.spec.Name}", ": ".join(refusal))
        elif hazard := refusal or writers.explain_conflict(service, is_enforced=False):
            yield (build_data_hazard(service.spec.Name, *hazard))


def _may_write(service: Service) -> bool:
    mounts = list_mounts(service.spec.TaskTemplate)
    return wants_tasks(service) and any(mount.Source and not mount.ReadOnly for mount in mounts)


class _PlannedWriters:
    """A stack's writers after a deploy, and their possible rivals; one per slot with own data."""

    def __init__(self, comparison: Comparison, services: list[Service]) -> None:
        self._comparison = comparison
        self._state = comparison.tx.unfiltered
        self._slots: dict[str, tuple[Service, int]] = {}
        self._by_service = {service.id: [*self._iter_writers(service)] for service in services}
        roots = list_roots(w for writers in self._by_service.values() for w in writers)
        for other in filter(_may_write, self._state.services.scan()):
            if other.id not in self._by_service and may_write_to(other.spec.TaskTemplate, roots):
                self._by_service[other.id] = [*self._iter_writers(other)]
        self._enforced = WriterIndex(w for writers in self._by_service.values() for w in writers)
        self._strict = WriterIndex(map(with_private_data, self._enforced))

    def explain_conflict(self, service: Service, *, is_enforced: bool) -> tuple[str, str] | None:
        """Return a service's conflict with another service, and the remedy.

        is_enforced:  skip the conflicts that older defaults or an older level permit.
        """
        for writer in self._by_service[service.id]:
            conflicts = (
                self._enforced.iter_conflicts(writer, ignores_guesses=ignores_guesses(self._state))
                if is_enforced
                else self._strict.iter_conflicts(with_private_data(writer))
            )
            for conflict in filter(self._may_meet, conflicts):
                data = describe_data(conflict.access.source)
                rival = hide_rival(self._comparison.tx, conflict).rival
                return f"it would write to {data} beside {rival.name}", conflict.suggest_remedy()
        return None

    def _iter_writers(self, service: Service) -> Iterator[Writer]:
        defaults = self._get_defaults(service)
        first = build_slot(service, 1, defaults)
        for number in [slot.slot for slot in list_slots(self._state, first)] if first else [1]:
            key = f"{service.id}.{number}"
            self._slots[key] = service, number
            yield replace(to_service_writer(self._state, service, number, defaults), id=key)

    def _may_meet(self, conflict: WriteConflict) -> bool:
        """Return whether the two services of a conflict can get the same copy of the data."""
        service, slot = self._slots[conflict.writer.id]
        rival, rival_slot = self._slots[conflict.rival.id]
        if rival.id == service.id or not is_same_data(self._state, conflict):
            return False
        # A rival that only waits for this service's data must not block this service's deploys.
        if self._has_placed_task(service) and self._is_waiting(rival):
            return False
        return bool(self._list_node_ids(service, slot) & self._list_node_ids(rival, rival_slot))

    def _has_placed_task(self, service: Service) -> bool:
        tasks = self._state.tasks.by(service=service.id)
        return any(task.status.State > TaskState.PENDING for task in tasks)

    def _is_waiting(self, service: Service) -> bool:
        states = {task.status.State for task in self._state.tasks.by(service=service.id)}
        has_waiting_task = TaskState.PENDING in states or TaskState.STARTING in states
        return has_waiting_task and TaskState.RUNNING not in states

    def _list_node_ids(self, service: Service, number: int) -> set[str]:
        slot = build_slot(service, number, self._get_defaults(service))
        home_id = find_pin(self._state, slot).node_id if slot else ""
        return {home_id} if home_id else {*list_eligible_node_ids(self._state, service)}

    def _get_defaults(self, service: Service) -> StackDefaults:
        stack, comparison = get_owner(service), self._comparison
        return (
            comparison.rules.defaults
            if stack == comparison.stack
            else get_data_defaults(self._state, stack)
        )
