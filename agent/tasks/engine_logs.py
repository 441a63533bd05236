"""Read the logs of tasks' containers from the engine in the daemon's process."""

from __future__ import annotations

from collections.abc import AsyncGenerator, AsyncIterator, Collection
from contextlib import aclosing, closing
from pathlib import Path

from msgspec.structs import replace

from agent.executor.interface import END_OF_BACKLOG, ContainerLogChunk
from agent.kept_logs.operations import KeptLogsEnv, read_logs
from engine.containers.env import ContainersEnv
from engine.containers.logs import build_details_prefix, check_readable, open_log
from engine.containers.record import ContainerRecord
from engine.logs.core.line_filter import FilteredRenderer, LineFilter, TailFinder
from engine.logs.core.log_renderer import LogQuery, LogRenderer
from engine.logs.core.partial_lines import MAX_LINE_BYTES
from skep.api.types.monitoring.kept_logs import KeptLogSelector
from skep.api.types.monitoring.logs import LogOptions

# Keep blocks small: the leader buffers about one block per task while it merges the logs.
_BLOCK_BYTES = 16 << 10
_SEARCH_BLOCK_BYTES = 128 << 10


class EngineLogs:
    """Implements `TaskLogReader`."""

    def __init__(self, env: ContainersEnv, kept: KeptLogsEnv) -> None:
        self._env = env
        self._kept = kept

    def read_kept(
        self, selector: KeptLogSelector, options: LogOptions, skipped_task_ids: Collection[str]
    ) -> AsyncGenerator[ContainerLogChunk, None]:
        """Yield the selected tasks' logs as one log."""
        return read_logs(self._kept, selector, options, skipped_task_ids)

    async def read(
        self, container_id: str, options: LogOptions, context: str
    ) -> AsyncIterator[ContainerLogChunk]:
        """Yield a container's log. With `--details`, each line starts with `context`."""
        record = self._env.store.resolve(container_id)
        await check_readable(self._env, record)
        details = b""
        if options.details:
            attributes = build_details_prefix(self._env, record).strip().decode()
            details = f"{context},{attributes} ".encode() if attributes else f"{context} ".encode()
        query = LogQuery(
            stdout=options.stdout,
            stderr=options.stderr,
            since_ns=options.since_ns,
            skip=options.skip,
            timestamps=options.timestamps,
            tail=options.tail,
            raw=record.config.Tty,
            details=details,
            block_bytes=_BLOCK_BYTES,
            reports_end=True,
        )
        if options.search or options.until_ns:
            query = replace(query, tail=None, block_bytes=_SEARCH_BLOCK_BYTES)
            renderer: LogRenderer = FilteredRenderer(
                query, LineFilter(await self._resolve_tail(record, options))
            )
        else:
            renderer = LogRenderer(query)
        chunks = await open_log(self._env, record, query, follow=options.follow, renderer=renderer)
        # The backlog (the entries written before the request) ends at the end of the log or at the
        # first entry newer than `opened_ns`. The second condition is needed because the reader
        # never reaches the end if the task writes faster than its log is read.
        opened_ns, is_behind = self._env.clock.now_ns(), options.follow
        pending = b""
        async with aclosing(chunks):
            async for data in chunks:
                pending += data
                if data and not data.endswith(b"\n") and len(pending) < MAX_LINE_BYTES:
                    continue  # other tasks' lines must not be interleaved with a partial line
                position = renderer.position
                if pending:
                    yield ContainerLogChunk(pending, position)
                    pending = b""
                if is_behind and (not data or (position and position.moment_ns > opened_ns)):
                    is_behind = False
                    yield END_OF_BACKLOG
        if pending:
            yield ContainerLogChunk(pending, renderer.position)

    async def _resolve_tail(self, record: ContainerRecord, options: LogOptions) -> LogOptions:
        """Replace `tail` by the position of the first of the last matching lines."""
        if options.tail is None:
            return options
        lines, finder = LineFilter(options), TailFinder(options.tail)

        def scan(block: bytes) -> bytes:
            finder.add(lines.feed(block))
            return b""

        with closing(await self._env.logs.open(Path(record.log_path), follow=False)) as cursor:
            while not lines.is_finished and await cursor.read(scan) is not None:
                pass
        finder.add(lines.flush())
        return finder.resolve(options)
