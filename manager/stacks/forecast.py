"""Predict the effect of a deploy or a rollback on the tasks of its services."""

from __future__ import annotations

from msgspec.structs import replace

from manager.orchestrator.data_loss.core.hazards import list_data_hazards
from manager.stacks.changeset import Changeset
from manager.stacks.core.trial import forecast_tasks
from manager.stacks.downtime import list_downtime_hazards, list_outage_hazards
from manager.state.objects.task import Task
from manager.state.queries.stacks import list_services
from manager.state.queries.task_state import is_active
from skep.api.types.stacks import StackChange, StackDefaults, TaskForecast


def forecast_changes(changeset: Changeset) -> list[StackChange]:
    """Return the changes, each service's with its effect on the tasks."""
    tx = changeset.tx
    forecasts = _try_scheduler(changeset)
    changeset.hazards += list_downtime_hazards(changeset, forecasts)
    if changeset.defaults is not StackDefaults.V0_3:
        changeset.hazards += list_outage_hazards(changeset)
    for service in filter(None, map(tx.services.get, changeset.pruned_ids)):
        live = sum(map(is_active, tx.tasks.by(service=service.id)))
        forecasts[service.spec.Name] = TaskForecast(Stopped=live)
    return [
        replace(change, Tasks=forecasts.get(change.Name)) if change.Kind == "service" else change
        for change in changeset.changes
    ]


def _try_scheduler(changeset: Changeset) -> dict[str, TaskForecast]:
    """Return the forecast for each changed service, and add a fault for tasks without a node."""
    tx = changeset.tx
    placed: list[Task] = []
    services = [tx.services.require(watched.id) for watched in changeset.watched]
    forecasts = forecast_tasks(tx, services, placed.append)
    if changeset.defaults is StackDefaults.V0_3:  # later defaults give all data a home
        kept = [s for s in list_services(tx, changeset.stack) if s.id not in changeset.pruned_ids]
        changeset.hazards += list_data_hazards(tx, kept, placed)
    for name, forecast in forecasts.items():
        for reason, count in forecast.Unplaced.items():
            tasks = "1 task" if count == 1 else f"{count} tasks"
            changeset.faults.append(f"service {name}: {tasks} would find no node: {reason}")
    return forecasts
