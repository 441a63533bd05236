"""Name the completed commands that a rollback would run again."""

from __future__ import annotations

from collections.abc import Iterator

from manager.stacks.checks.comparison import Comparison
from manager.stacks.core.remarks import Remark, build_data_hazard
from manager.stacks.progress.availability import is_exited_server, list_completed_tasks


def check_reruns(comparison: Comparison) -> Iterator[Remark]:
    """Yield a hazard for each such command, since it may be a migration."""
    tx = comparison.tx
    for service in comparison.watched:
        if not comparison.forecast.tasks[service.spec.Name].Replaced:
            continue
        tasks = list_completed_tasks(tx, service, tx.now_ns)
        if tasks and not any(is_exited_server(tx, service, task) for task in tasks):
            yield build_data_hazard(
                service.spec.Name,
                "its command has ended, and runs again as in the earlier release",
                "if it is a migration, let a service depend on it with `condition: "
                "service_completed_successfully`: a rollback runs no such job",
            )
