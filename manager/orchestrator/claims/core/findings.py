"""Report running tasks that write to the same data without permission.

An older release may have started them, so their guards are computed anew.
"""

from __future__ import annotations

from collections.abc import Iterator

from manager.orchestrator.claims.core.consumers import get_task_consumer
from manager.orchestrator.claims.core.writers import (
    build_guard_labels,
    hide_rival,
    ignores_guesses,
    to_task_writer,
    with_private_data,
)
from manager.reporting.finding import FindingSubject
from manager.state.core.query import View
from manager.state.queries.mounts import list_mounts
from skep.api.types.data.claims import describe_data
from skep.api.types.monitoring.overview import Finding, FindingLevel
from skep.api.types.tasks import TaskState
from skep.api.writer_index import WriterIndex
from skep.api.writers import GUARD_LABELS, WriteConflict, Writer


def check_writers(view: View) -> Iterator[Finding]:
    """Report each service with a second writer; only warn if its stack's defaults permit that."""
    reported: set[str] = set()
    is_lenient = ignores_guesses(view)
    for node_id in sorted({claim.node_id for claim in view.claims.scan() if claim.node_id}):
        writers = [*_iter_running_writers(view.unfiltered, node_id)]
        # Below the level, even a warning would fail `skep status --strict` on a sound cluster.
        private = () if is_lenient else map(with_private_data, writers)
        for level, index in (
            (FindingLevel.ERROR, WriterIndex(writers)),
            (FindingLevel.WARNING, WriterIndex(private)),
        ):
            conflicts = (index.find_conflict(w, ignores_guesses=is_lenient) for w in index)
            for conflict in filter(None, conflicts):
                name = conflict.writer.service
                if name not in reported and view.services.find(name=name) is not None:
                    reported.add(name)
                    yield _report(level, hide_rival(view, conflict))


def _iter_running_writers(view: View, node_id: str) -> Iterator[Writer]:
    for task in view.tasks.by(node=node_id):
        is_running = task.status.State is task.desired_state is TaskState.RUNNING
        if is_running and task.one_off is None and list_mounts(task.spec):
            slot = get_task_consumer(view, task)
            guards = build_guard_labels(view, task, slot) if slot else {}
            yield to_task_writer(task, dict.fromkeys(GUARD_LABELS, "") | guards)


def _report(level: FindingLevel, conflict: WriteConflict) -> Finding:
    message = (
        f"{conflict.writer.name} and {conflict.rival.name} both write to "
        f"{describe_data(conflict.access.source)}: {conflict.suggest_remedy()}"
    )
    subject = FindingSubject("service", conflict.writer.service)
    return subject.report(level, "second-writer", message, "skep volume homes")
