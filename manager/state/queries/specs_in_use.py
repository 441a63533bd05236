"""The specs from which a service may still start tasks.

The secrets, configs and networks that these specs refer to cannot be removed.
"""

from __future__ import annotations

from collections.abc import Iterable

from manager.state.core.query import View
from manager.state.core.tables import TASKS
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.rollouts import active_rollout, stable_service
from manager.state.queries.task_state import is_active
from skep.api.labels.tasks import has_same_task_labels
from skep.api.types.services import FailureAction, ServiceSpec, UpdateState
from skep.api.types.tasks import TaskSpec


def specs_in_use(view: View | Transaction, service: Service) -> list[ServiceSpec]:
    """Return a service's current spec, and its rollback spec while an update is in progress.

    The previous spec of a completed update is not included. As in Docker, users may remove its
    secrets, and a rollback to that spec is then rejected.
    """
    if service.is_removed:
        return []
    rollout = active_rollout(view, service.id)
    if rollout is not None:
        return [service.spec, stable_service(view, service, rollout).spec]
    if service.previous_spec is not None and may_roll_back(view, service):
        return [service.spec, service.previous_spec]
    return [service.spec]


def find_services_by_endpoint(
    tx: Transaction, keys: Iterable[str], except_id: str
) -> list[Service]:
    """Return the other services that may use the ports or host names with these index keys."""
    ids: set[str] = set()
    for key in keys:
        ids.update(tx.services.list_ids(endpoint=key))
        # During a rollout, the stable revision still holds its ports.
        ids.update(revision.service_id for revision in tx.revisions.by(endpoint=key))
    services = filter(None, map(tx.services.get, sorted(ids - {except_id})))
    return [service for service in services if not service.is_removed]


def task_specs_in_use(view: View | Transaction, service: Service) -> list[TaskSpec]:
    """Return the task templates of `specs_in_use`, and the specs of older live tasks."""
    specs = [spec.TaskTemplate for spec in specs_in_use(view, service)]
    return [*specs, *(task.spec for task in _older_tasks(view, service))] if specs else []


def _older_tasks(view: View | Transaction, service: Service) -> list[Task]:
    """Return one live task of each older spec."""
    if service.previous_spec is None and service.update_status is None:
        return []  # never updated
    memo = view.get_memo(TASKS, service.id) if isinstance(view, View) else {}
    if "live_versions" not in memo:
        memo["live_versions"] = {
            task.spec_version: task for task in view.tasks.by(service=service.id) if is_active(task)
        }
    by_version: dict[int, Task] = memo["live_versions"]
    return [task for version, task in by_version.items() if version != service.spec_version]


def may_roll_back(view: View | Transaction, service: Service) -> bool:
    """Return whether a failure of the update in progress would restore the previous spec."""
    config, status = service.spec.UpdateConfig, service.update_status
    if config is None or config.FailureAction != FailureAction.ROLLBACK:
        return False
    if status is None:  # the updater has not seen the change yet
        return any(
            task.spec != service.spec.TaskTemplate
            or not has_same_task_labels(task.service_labels, service.spec.Labels)
            for task in _older_tasks(view, service)
        )
    return status.State == UpdateState.UPDATING
