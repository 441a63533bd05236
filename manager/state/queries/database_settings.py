"""Sum up the nodes' reports on the settings of a declared database."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from manager.state.core.query import View
from manager.state.core.transaction import Transaction
from manager.state.objects.service import Service
from manager.state.objects.task import Task
from manager.state.queries.node_status import is_up
from skep.api.databases import declares_database
from skep.api.types.data.database_settings import SettingsReport, SettingsState
from skep.api.types.tasks import TaskState
from skep.process.times import MINUTE_NS

_APPLY_TIMEOUT_NS: Final = 2 * MINUTE_NS
_CAUSE: Final = "look for an `ALTER SYSTEM` or `SET PERSIST` to reset, or a pending restart"


def get_settings_deadline_ns(state: View | Transaction, service: Service) -> int:
    """Return until when the servers have time to apply their settings; 0 if none is about to.

    A group's members begin only once the last of them runs.
    """
    reports = [*_iter_reports(state, service)]
    if all(report.State is not SettingsState.PENDING for _, report in reports):
        return 0
    return max(task.running_ns for task, _ in reports) + _APPLY_TIMEOUT_NS


def describe_unapplied_settings(state: View | Transaction, service: Service) -> str:
    """Return the settings that are not in effect, with their tasks; "" if none is known."""
    reports = [(task, report) for task, report in _iter_reports(state, service) if report.Names]
    if not (names := sorted({name for _, report in reports for name in report.Names})):
        return ""
    subject = f"setting {names[0]} is" if len(names) == 1 else f"settings {', '.join(names)} are"
    return f"the {subject} not in effect in {_join_slots(task for task, _ in reports)}: {_CAUSE}"


def describe_unchecked_settings(state: View | Transaction, service: Service) -> str:
    """Return the tasks whose server has not answered the check; "" if there are none."""
    slots = _join_slots(
        task
        for task, report in _iter_reports(state, service)
        if report.State is not SettingsState.CHECKED and not report.Names
    )
    return slots and f"the settings of {slots} are not checked, since its server gave no answer"


def _iter_reports(
    state: View | Transaction, service: Service
) -> Iterator[tuple[Task, SettingsReport]]:
    for task in (
        state.tasks.by(service=service.id) if declares_database(service.spec.Labels) else ()
    ):
        is_running = task.status.State is task.desired_state is TaskState.RUNNING
        if is_running and task.status.Settings and is_up(state.nodes.get(task.node_id)):
            yield task, task.status.Settings


def _join_slots(tasks: Iterable[Task]) -> str:
    return ", ".join(sorted(task.slot_name for task in tasks))
