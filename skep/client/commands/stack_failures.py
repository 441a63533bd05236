"""Format the tasks that made a deploy fail, with their last output."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from skep.api.access.redaction import HIDDEN
from skep.api.types.stacks import FailedTask, StackHistoryEntry
from skep.client.output.terminal import colored


def format_failures(revision: StackHistoryEntry, tasks: Sequence[FailedTask]) -> Iterator[str]:
    """Yield the lines below a revision's reason. No error is repeated."""
    names = {task.Name for task in tasks}
    shown = [revision.Reason]

    def with_error(subject: str, error: str) -> str:
        is_new = not any(error in text for text in shown)
        shown.append(error)
        return f"  {subject}: {error}" if is_new else f"  {subject}"

    for task in tasks:
        yield with_error(f"{task.Name} on {task.Node}", task.Error)
        if HIDDEN in (task.Log, task.HealthOutput):
            yield "    its output is hidden: you lack the right to read logs"
            continue
        yield from _quote("last lines of its log", task.Log)
        yield from _quote("last health check", task.HealthOutput)
        if task.Note or not task.Log:
            yield f"    {task.Note or 'its log is empty'}"
    for line in revision.Errors:
        name, _, error = line.partition(": ")
        if name not in names:
            yield with_error(name, error)


def _quote(title: str, text: str) -> Iterator[str]:
    if text:
        yield f"    {title}:"
        yield from (f"    {colored('|', 'dim')} {line}" for line in text.split("\n"))
