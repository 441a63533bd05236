"""The facts on which a service's plan rests. Its actions are committed only while these hold."""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import Struct

from manager.orchestrator.core.actions import Action, SetDesiredState
from manager.orchestrator.core.view import ServiceView
from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.replication import has_group
from manager.state.queries.targets import is_target
from skep.api.types.tasks import TaskState


class Premises(Struct, frozen=True):
    """The state that a plan has seen.

    service:       None if it was deleted.
    members:       the tasks of a replication group, of which a volume move may stop one.
    starting_ids:  the tasks that the plan stops at once, because they do not serve yet.
    """

    service_id: str
    service: Service | None
    members: Sequence[Task] = ()
    starting_ids: Sequence[str] = ()

    def hold(self, tx: Transaction) -> bool:
        """Return whether the plan is still valid, also after some of its actions were applied."""
        return (
            _is_unchanged(self.service, tx.services.get(self.service_id))
            and all(tx.tasks.get(task.id) == task for task in self.members)
            and not any(_is_serving(tx.tasks.get(task_id)) for task_id in self.starting_ids)
        )


def build_premises(state: View, view: ServiceView, actions: Sequence[Action]) -> Premises:
    """Return the premises of the actions that were planned from a view of this state."""
    service_id = view.service.id
    service = state.services.get(service_id)
    if service is not None and has_group(service):
        return Premises(service_id, service, members=view.tasks)
    starting_ids = [
        action.task_id
        for action in actions
        if isinstance(action, SetDesiredState) and action.state is TaskState.SHUTDOWN
        if not _is_serving(state.tasks.get(action.task_id))
    ]
    return Premises(service_id, service, starting_ids=starting_ids)


def _is_serving(task: Task | None) -> bool:
    return task is not None and is_target(task)


def _is_unchanged(planned: Service | None, service: Service | None) -> bool:
    if planned is None or service is None:
        return planned is service
    return (
        planned.is_removed is service.is_removed
        and planned.spec_version == service.spec_version
        and planned.spec == service.spec
        and (not has_group(planned) or planned.group == service.group)
    )
