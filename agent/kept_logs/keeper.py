"""Take the logs of removed task containers from the engine, and keep them within their limits."""

from __future__ import annotations

import asyncio
import re
from pathlib import Path
from typing import Final, Never

import structlog
from msgspec.structs import replace

from agent.executor.core.task_to_container import LABEL_PREFIX
from agent.health.disks import read_space
from agent.kept_logs.core.retention import (
    choose_cuts,
    choose_evictions,
    compute_limit_bytes,
    is_within_limit,
)
from agent.kept_logs.core.task_log import TaskLog
from agent.kept_logs.store import KeptLogStore
from engine.containers.record import ContainerRecord
from engine.logs.core.log_options import is_readable
from engine.settings import LiveSettings
from skep.api.previews import read_preview_id
from skep.api.types.deploys.stacks import NAMESPACE_LABEL
from skep.process.clock import SETTLE_S, Clock, SteadyTime
from skep.process.tasks import finish_in_thread, wait_first

log = structlog.get_logger(__name__)

DIRECTORY_NAME: Final = "kept-logs"

_CHECK_INTERVAL_S: Final = 10.0
_MIN_INTERVAL_S: Final = 1.0
_TASK_NAME: Final = re.compile(r"([\w.-]+)\.(\w+)\.(\w+)", re.ASCII)


def describe_log(record: ContainerRecord) -> TaskLog | None:
    """Describe the log of a service's task; None for other containers and unreadable logs."""
    labels, state = record.config.Labels or {}, record.state
    # A container of a committed task's image has the task's labels too, but not its name.
    name = _TASK_NAME.fullmatch(record.name)
    service_id, node_id = (labels.get(f"{LABEL_PREFIX}{k}.id", "") for k in ("service", "node"))
    if name is None or record.name != labels.get(f"{LABEL_PREFIX}task.name"):
        return None
    # Of all tasks, only those of `skep run` have `StdinOnce`. Their output is for their client.
    if record.config.StdinOnce or not (service_id.isalnum() and node_id.isalnum()):
        return None
    if not (record.log_path and is_readable(record.host_config.LogConfig)):
        return None
    stack = record.task_stack or labels.get(NAMESPACE_LABEL)  # up to 0.3.0, only the label tells
    return TaskLog(
        container_id=record.id,
        task_id=name[3],
        slot=int(name[2]) if name[2].isdigit() and name[2] != node_id else 0,
        node_id=node_id,
        service_id=service_id,
        service_name=name[1],
        stack=record.stack if stack == record.stack else "",
        owner=record.stack,
        scope=record.task_scope,
        preview_id=read_preview_id(labels),
        exit_code=state.exit_code,
        created_ns=record.created_ns,
        started_ns=state.started_ns,
        finished_ns=0 if state.is_running else state.finished_ns or record.created_ns,
    )


class TaskLogKeeper:
    """Implements the engine's `LogKeeper`.

    departing:  the containers that the engine no longer lists, and whose logs have yet to move.
    """

    def __init__(self, settings: LiveSettings, clock: Clock) -> None:
        self.store = KeptLogStore(settings.current.data_root / DIRECTORY_NAME)
        self.departing: dict[str, ContainerRecord] = {}
        self._settings = settings
        self._clock = clock
        self._time = SteadyTime(clock)
        self._started_s = clock.now_s()
        self._trim_requested = asyncio.Event()

    def announce(self, record: ContainerRecord) -> None:
        """Keep a container's log readable while the container is being removed."""
        if record.is_task:
            self.departing[record.id] = record

    async def keep(self, record: ContainerRecord) -> None:
        """Move a task's log into the store. A failure is only logged, so the removal goes on."""
        try:
            if self._settings.current.kept_logs.is_enabled and (task := describe_log(record)):
                task = replace(task, removed_ns=max(self._time.now_ns(), self._clock.now_ns()))
                await finish_in_thread(self.store.keep, task, Path(record.log_path))
                self.request_trim()
        except OSError as error:
            log.warning("kept_logs.not_kept", task=record.name, error=error.strerror)
        finally:
            self.departing.pop(record.id, None)

    async def clear(self) -> None:
        """Delete all kept logs, because the node is in no swarm. A failure is only logged."""
        try:
            await finish_in_thread(self.store.clear)
        except OSError as error:
            log.warning("kept_logs.not_deleted", path=error.filename, error=error.strerror)

    async def delete_preview_logs(self, stack: str, preview_id: str) -> None:
        """Delete the kept logs of a preview. Errors: OSError."""

        def delete() -> None:
            for stored in self.store.list_logs():
                if (stored.task.owner, stored.task.preview_id) == (stack, preview_id):
                    self.store.delete(stored.task.container_id)

        await finish_in_thread(delete)

    def request_trim(self) -> None:
        """Apply the limits soon, because the logs or the settings have changed."""
        self._trim_requested.set()

    async def run(self) -> Never:
        """Apply the limits until cancelled. A node without kept logs does no work."""
        while True:
            self._trim_requested.clear()
            try:
                has_logs = await asyncio.to_thread(self.trim)
            except OSError as error:
                log.warning("kept_logs.not_deleted", path=error.filename, error=error.strerror)
                has_logs = True
            await self._clock.sleep(_MIN_INTERVAL_S)
            if has_logs:
                await wait_first(self._wait_for_request(), self._clock.sleep(_CHECK_INTERVAL_S))
            else:
                await self._wait_for_request()

    def trim(self) -> bool:
        """Delete the logs beyond the limits; return whether there were any logs. Blocks."""
        settings, store = self._settings.current.kept_logs, self.store
        if not (logs := store.list_logs()):
            return False
        cutoff_ns = min(self._time.now_ns(), self._clock.now_ns()) - settings.max_age_ns
        if self._clock.now_s() - self._started_s < min(SETTLE_S, settings.max_age_ns / 1e9):
            cutoff_ns = 0  # the clock may have jumped before the daemon started
        for stored in logs:
            if stored.task.removed_ns < cutoff_ns or not settings.is_enabled:
                store.delete(stored.task.container_id)
        logs, space = store.list_logs(), read_space(self._settings.current.data_root)
        used_bytes = sum(stored.disk_bytes for stored in logs)
        limit_bytes = compute_limit_bytes(settings.max_size_bytes, used_bytes, space)
        if is_within_limit(len(logs), used_bytes, limit_bytes):
            return True
        for stored, size_bytes in choose_cuts(logs, limit_bytes):
            self._cut(stored.task, size_bytes)
        evicted = choose_evictions(store.list_logs(), limit_bytes)
        for stored in evicted:
            store.delete(stored.task.container_id)
        if evicted:
            log.info("kept_logs.evicted", logs=len(evicted), limit_bytes=limit_bytes)
        return True

    def _cut(self, task: TaskLog, size_bytes: int) -> None:
        try:
            self.store.cut(task.container_id, size_bytes)
        except OSError as error:  # on a full disk; the log is then evicted whole
            log.warning("kept_logs.not_cut", task_id=task.task_id, error=error.strerror)
        else:
            log.info("kept_logs.cut", task_id=task.task_id, size_bytes=size_bytes)

    async def _wait_for_request(self) -> None:
        await self._trim_requested.wait()
