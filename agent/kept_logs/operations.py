"""Read, list and delete the logs of this node's tasks.

Each operation covers kept logs and existing containers alike. Managers forget a task before its
node has removed the container, and a leaked secret is in both kinds of log.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Callable, Collection, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, NamedTuple

from agent.executor.interface import ContainerLogChunk
from agent.kept_logs.core.task_log import TaskLog, is_selected
from agent.kept_logs.keeper import TaskLogKeeper, describe_log
from agent.kept_logs.reader import LogReader
from agent.kept_logs.store import list_log_files
from engine.containers.record import ContainerRecord
from skep.api.errors import Internal
from skep.api.types.monitoring.kept_logs import KeptLog, KeptLogSelector, KeptLogSummary
from skep.api.types.monitoring.logs import LogOptions
from skep.process.tasks import finish_in_thread
from skep.process.times import to_api_time

# Searches get their own few threads, so that they cannot delay the starts of containers.
_SEARCH_THREADS: Final = 2
_MAX_LAST_LINE_BYTES: Final = 8 << 10


@dataclass(frozen=True, slots=True)
class KeptLogsEnv:
    """The kept logs, and the engine's containers."""

    keeper: TaskLogKeeper
    list_containers: Callable[[], list[ContainerRecord]]
    searches: ThreadPoolExecutor = field(
        default_factory=lambda: ThreadPoolExecutor(_SEARCH_THREADS, "kept-logs")
    )


class _FoundLog(NamedTuple):
    """A selected log. `container_path` is None if the log was already kept."""

    task: TaskLog
    size_bytes: int
    container_path: Path | None = None


async def read_logs(
    env: KeptLogsEnv,
    selector: KeptLogSelector,
    options: LogOptions,
    skipped_task_ids: Collection[str] = (),
) -> AsyncGenerator[ContainerLogChunk, None]:
    """Yield the selected lines in order of time. Errors: Internal."""
    logs = [log for log in await _find(env, selector) if log.task.task_id not in skipped_task_ids]
    if not logs:
        return
    reader = _create_reader(env, logs)
    chunks = reader.iter_chunks([log.task for log in logs], options)
    call = env.searches.submit(next, chunks, None)
    try:
        with _translate_errors("read"):
            while (chunk := await asyncio.wrap_future(call)) is not None:
                call = env.searches.submit(next, chunks, None)
                yield chunk
    finally:
        reader.cancel()
        call.add_done_callback(lambda _: chunks.close())  # a running generator cannot be closed


async def read_last_lines(env: KeptLogsEnv, task_id: str, count: int) -> list[str] | None:
    """Return a task's last lines, truncated; None if it has no log. Errors: Internal."""
    selector = KeptLogSelector(task=task_id, is_unrestricted=True)
    if not task_id or not (logs := await _find(env, selector)):
        return None

    def read() -> list[str]:
        tasks, options = [log.task for log in logs], LogOptions(tail=count)
        texts = _create_reader(env, logs).iter_texts(tasks, options)
        return [text[:_MAX_LAST_LINE_BYTES].decode(errors="replace") for text in texts]

    with _translate_errors("read"):
        return await asyncio.to_thread(read)


async def list_logs(env: KeptLogsEnv, selector: KeptLogSelector, limit: int) -> KeptLogSummary:
    """Count the selected logs, and describe the newest. Errors: Internal."""
    return await asyncio.to_thread(_summarize, await _find(env, selector), limit)


async def delete_logs(env: KeptLogsEnv, selector: KeptLogSelector) -> KeptLogSummary:
    """Delete the selected logs, except those of tasks that still run. Errors: Internal."""
    logs = await _find(env, selector)

    def delete() -> KeptLogSummary:
        for log in logs:
            if log.task.finished_ns:
                env.keeper.store.delete(log.task.container_id, log.container_path)
        return _summarize(logs, 0)

    with _translate_errors("delete"):
        return await finish_in_thread(delete)


async def _find(env: KeptLogsEnv, selector: KeptLogSelector) -> list[_FoundLog]:
    # List the containers before the kept logs, so that a log that moves meanwhile is not missed.
    records = [*env.list_containers(), *env.keeper.departing.values()]

    def find() -> list[_FoundLog]:
        logs = {}
        for record in records:
            if (task := describe_log(record)) and is_selected(task, selector):
                path = Path(record.log_path)
                size_bytes = _measure(path)
                if size_bytes or not task.finished_ns:
                    logs[record.id] = _FoundLog(task, size_bytes, path)
        for stored in env.keeper.store.list_logs():
            if is_selected(stored.task, selector):
                logs[stored.task.container_id] = _FoundLog(stored.task, stored.size_bytes)
        return list(logs.values())

    with _translate_errors("list"):
        return await asyncio.to_thread(find)


def _measure(path: Path) -> int:
    size_bytes = 0
    for file in list_log_files(path):
        with suppress(FileNotFoundError):
            size_bytes += file.stat().st_size
    return size_bytes


def _create_reader(env: KeptLogsEnv, logs: list[_FoundLog]) -> LogReader:
    paths = {log.task.container_id: log.container_path for log in logs if log.container_path}
    store = env.keeper.store
    return LogReader(lambda task: store.open(task.container_id, paths.get(task.container_id)))


def _summarize(logs: list[_FoundLog], limit: int) -> KeptLogSummary:
    ended = [log for log in logs if log.task.finished_ns]
    ended.sort(key=lambda log: log.task.finished_ns, reverse=True)
    return KeptLogSummary(
        Logs=[_render(log.task, log.size_bytes) for log in ended[:limit]],
        Count=len(ended),
        Size=sum(log.size_bytes for log in ended),
        Running=len(logs) - len(ended),
    )


def _render(task: TaskLog, size_bytes: int) -> KeptLog:
    return KeptLog(
        TaskID=task.task_id,
        Slot=task.slot,
        ServiceID=task.service_id,
        Service=task.service_name,
        Stack=task.owner,
        ExitCode=task.exit_code,
        StartedAt=to_api_time(task.started_ns or task.created_ns),
        FinishedAt=to_api_time(task.finished_ns),
        RemovedAt=to_api_time(task.removed_ns) if task.removed_ns else "",
        Size=size_bytes,
        IsCut=task.is_cut,
    )


@contextmanager
def _translate_errors(action: str) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise Internal(f"cannot {action} the kept logs: {error.strerror}") from error
