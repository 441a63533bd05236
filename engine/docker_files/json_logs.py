"""Follow the logs of `json-file` containers, and copy them to files in Docker's JSON format.

The source is the container's CRI log: the file that conmon writes in Kubernetes' log format.
"""

from __future__ import annotations

import asyncio
import shutil
from collections.abc import Callable
from concurrent.futures import Executor
from contextlib import closing, suppress
from pathlib import Path
from typing import Any, TypeVar

import structlog

from engine.containers.env import ContainersEnv
from engine.containers.inspect import render_container
from engine.containers.log_source import render_tag_or_id
from engine.containers.record import ContainerRecord
from engine.docker_files.core.formats import JsonLineEncoder, render_config
from engine.docker_files.journal import JournalEntry
from engine.docker_files.json_file import JsonLogFile
from engine.logs.core.log_options import parse_rotation
from engine.logs.core.log_source import extra_attributes
from engine.logs.ports import LogCursor
from skep.process.tasks import cancel, finish_in_thread, run_to_completion, wait_first

log = structlog.get_logger(__name__)

T = TypeVar("T")

_BATCH_DELAY_S = 0.05
_RETRY_DELAY_S = 5.0
_CATCH_UP_TIMEOUT_S = 10.0
_MIN_READ_BYTES = 128


class JsonLogWriters:
    """Implements `JsonLogs`, with one writer for each log that may still grow."""

    def __init__(self, env: ContainersEnv, directory: Path, executor: Executor) -> None:
        self._env = env
        self._directory = directory
        self._executor = executor
        self._writers: dict[str, _JsonLogWriter] = {}

    def get_path(self, record: ContainerRecord) -> str:
        """Return the path of a container's JSON log; "" for other log drivers."""
        if record.host_config.LogConfig.Type != "json-file":
            return ""
        return f"{self._directory}/{record.id}/{record.id}-json.log"

    def update(self, record: ContainerRecord) -> None:
        """Keep a container's JSON files in sync in the background, until the container exits."""
        writer = self._writers.get(record.id)
        if writer is not None and not writer.task.done():
            writer.wake()
        elif record.state.started_ns and (path := self.get_path(record)):
            file = JsonLogFile(Path(path), parse_rotation(record.host_config.LogConfig))
            self._writers[record.id] = _JsonLogWriter(self._env, record, file, self._executor)

    async def catch_up(self, container_id: str) -> None:
        """Wait, up to a timeout, until the writer has copied all rotated CRI log files."""
        if writer := self._writers.get(container_id):
            await writer.catch_up()

    async def remove(self, container_id: str) -> None:
        """Delete a container's JSON files.

        The remaining lines are written first, for log shippers that still have the file open.
        """
        if writer := self._writers.pop(container_id, None):
            await writer.finish()
        await finish_in_thread(shutil.rmtree, self._directory / container_id, ignore_errors=True)


class _JsonLogWriter:
    """Copies the log of one container, and stops when no more output can arrive."""

    def __init__(
        self, env: ContainersEnv, record: ContainerRecord, file: JsonLogFile, executor: Executor
    ) -> None:
        self._env = env
        self._record = record
        self._source = Path(record.log_path)
        self._file = file
        self._executor = executor
        self._woken = asyncio.Event()
        self._advanced = asyncio.Event()
        self._source_inode = 0
        self._is_failing = False
        self.task = env.tracker.spawn(self._run(), f"json-log:{record.id}")

    def wake(self) -> None:
        """Wake the writer, so that it rereads the container's record and log."""
        self._woken.set()

    async def catch_up(self) -> None:
        """Wait until the checkpoint has advanced past the rotated files to the current CRI log."""
        try:
            async with asyncio.timeout(_CATCH_UP_TIMEOUT_S):
                with suppress(OSError):
                    inode = (await self._in_thread(self._source.stat)).st_ino
                    # Do not wait while writes fail: on a full disk, rotation must free space.
                    while self._source_inode != inode and not self._is_failing:
                        self._advanced.clear()
                        await self._advanced.wait()
        except TimeoutError:
            log.warning("log.json_behind", container_id=self._record.id)

    async def finish(self) -> None:
        """Wait until the exited container's log is copied, unless writes are failing; then stop."""
        if not self._is_failing:
            await asyncio.wait([self.task], timeout=_CATCH_UP_TIMEOUT_S)
        await cancel(self.task)

    async def _run(self) -> None:
        while True:
            try:
                with closing(await self._env.logs.open(self._source, follow=False)) as cursor:
                    return await self._follow(cursor)
            except OSError as error:
                if not self._is_failing:
                    log.warning("log.json_failed", container_id=self._record.id, reason=str(error))
                self._is_failing = True
                self._advanced.set()
            await self._env.clock.sleep(_RETRY_DELAY_S)

    async def _follow(self, cursor: LogCursor) -> None:
        await self._write_config()  # first, since shippers read it as soon as they find the log
        checkpoint = await self._in_thread(self._file.recover)
        if checkpoint.position is not None:
            await cursor.seek(checkpoint.position)
        encoder = JsonLineEncoder(checkpoint.buffered)
        encoder.set_attributes(self._build_attributes())
        while True:
            # Subscribe before reading, so that no write and no exit is missed.
            exited = self._env.tracker.get_or_create(self._record.id).exited.subscribe()
            grown = self._env.log_delivery.watch_next_write(self._source)
            try:
                self._woken.clear()
                record = self._env.store.find(self._record.id)
                is_running = record is not None and record.state.has_process
                if record is not None and record is not self._record:
                    await self._write_config()
                    encoder.set_attributes(self._build_attributes())
                if await self._copy_block(cursor, encoder, is_running=is_running):
                    continue
                if not is_running and not self._woken.is_set():
                    return
                events: list[Any] = [exited, self._woken.wait(), self._wait_for_batch(grown)]
                await wait_first(*events)
            finally:
                exited.cancel()
                grown.cancel()

    async def _wait_for_batch(self, grown: asyncio.Future[None]) -> None:
        await grown
        await self._env.clock.sleep(_BATCH_DELAY_S)

    async def _copy_block(
        self, cursor: LogCursor, encoder: JsonLineEncoder, *, is_running: bool
    ) -> bool:
        """Copy the next block; return False at the end of the log."""
        before = cursor.position
        read_bytes = max(self._file.max_append_bytes // encoder.expansion, _MIN_READ_BYTES)
        block = await cursor.read(encoder.feed, read_bytes)
        output = encoder.flush() if block is None and not is_running else block or b""
        position = cursor.position
        if output or position != before:
            entry = JournalEntry(position, encoder.buffered, output)
            await self._in_thread(self._file.append, entry)
        self._source_inode, self._is_failing = position.inode if position else 0, False
        self._advanced.set()
        return block is not None

    async def _write_config(self) -> None:
        if record := self._env.store.find(self._record.id):
            self._record = record
            content = render_config(render_container(self._env, record))
            await self._in_thread(self._file.write_config, content)

    def _build_attributes(self) -> dict[str, str]:
        config, options = self._record.config, self._record.host_config.LogConfig.Config or {}
        attributes = extra_attributes(options, config.Labels or {}, config.Env or [])
        tag = render_tag_or_id(self._env, self._record)
        return {**attributes, "tag": tag} if tag else attributes

    async def _in_thread(self, work: Callable[..., T], *args: Any) -> T:
        loop = asyncio.get_running_loop()
        return await run_to_completion(loop.run_in_executor(self._executor, work, *args))
