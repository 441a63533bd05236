"""GET /containers/{id}/logs: read or follow a container's log."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator
from contextlib import aclosing
from functools import partial
from pathlib import Path

from msgspec.structs import replace

from engine.containers import log_plugins
from engine.containers.env import ContainersEnv
from engine.containers.log_source import render_tag_or_id
from engine.containers.record import ContainerRecord
from engine.logs.core.log_options import is_plugin_driver, is_readable
from engine.logs.core.log_renderer import LogQuery, LogRenderer
from engine.logs.core.log_source import format_log_details
from engine.logs.ports import LogCursor
from skep.api.errors import InvalidArgument, Unsupported
from skep.process.notifier import ValueNotifier
from skep.process.times import SECOND_NS


class LogsUnreadable(Unsupported):
    """The container's log driver cannot be read back."""

    def __init__(self) -> None:
        super().__init__("configured logging driver does not support reading")


async def logs(
    env: ContainersEnv, ref: str, query: LogQuery, *, follow: bool, details: bool = False
) -> AsyncGenerator[bytes, None]:
    """Stream a container's log. The output is never multiplexed if the container has a TTY.

    `follow` streams until the container exits; it has no effect on a stopped container.
    `details` prefixes each line with the labels and environment variables named in the log options.
    Errors:  NoSuchContainer, InvalidArgument (no stream selected), LogsUnreadable.
    """
    record = resolve_for_logs(env, ref)
    if not (query.stdout or query.stderr):
        raise InvalidArgument("Bad parameters: you must choose at least one stream")
    await check_readable(env, record)
    # Clients inspect the container next, to learn whether the log is multiplexed.
    state = env.tracker.recent_exits.find(record.id) or env.tracker.get_or_create(record.id)
    state.expects_inspect = True
    if details:
        query = replace(query, details=build_details_prefix(env, record))
    return await open_log(env, record, replace(query, raw=record.config.Tty), follow=follow)


def resolve_for_logs(env: ContainersEnv, ref: str) -> ContainerRecord:
    """Resolve a container, even if AutoRemove has just removed it. Errors: NoSuchContainer."""
    recent = env.tracker.recent_exits.find(ref)
    return recent.record if recent and recent.log else env.store.resolve(ref)


def build_details_prefix(env: ContainersEnv, record: ContainerRecord) -> bytes:
    """Return the prefix that `docker logs --details` adds to each line."""
    config = record.config
    options = record.host_config.LogConfig.Config or {}
    return format_log_details(
        options, config.Labels or {}, config.Env or [], render_tag_or_id(env, record)
    )


async def check_readable(env: ContainersEnv, record: ContainerRecord) -> None:
    """Raise LogsUnreadable for a container whose log driver does not support reading."""
    log_config = record.host_config.LogConfig
    driver = log_config.Type or env.settings.current.log_driver
    if record.log_path and is_readable(replace(log_config, Type=driver)):
        return
    # As in Docker, `cache-disabled` does not affect a plugin that can read logs.
    if not (is_plugin_driver(driver) and await log_plugins.is_plugin_readable(env, driver)):
        raise LogsUnreadable


async def open_log(
    env: ContainersEnv,
    record: ContainerRecord,
    query: LogQuery,
    *,
    follow: bool,
    renderer: LogRenderer | None = None,
) -> AsyncGenerator[bytes, None]:
    """Open a log and return its rendered chunks; closing the iterator closes the files.

    The files are opened before this function returns, so they stay readable even if the container
    is removed. To track the read position, pass a `renderer` that was created from `query`.
    """
    chunks = _stream_log(env, record, query, renderer, follow=follow)
    await anext(chunks, None)
    return chunks


async def _stream_log(
    env: ContainersEnv,
    record: ContainerRecord,
    query: LogQuery,
    renderer: LogRenderer | None,
    *,
    follow: bool,
) -> AsyncGenerator[bytes, None]:
    """Yield the log's chunks, after an empty chunk that signals that the log is open."""
    if not record.log_path:
        return
    current = env.store.find(record.id)
    notifier = env.tracker.get_or_create(record.id).exited if current else ValueNotifier[int]()
    exited = notifier.subscribe()
    output_ended = asyncio.Event()
    if not (follow and current is not None and current.state.has_process):
        output_ended.set()
    cursor = await _open_cursor(env, record, follow=not output_ended.is_set())
    try:
        exited.add_done_callback(partial(_on_exit, output_ended, cursor))
        if query.tail is not None:
            await cursor.seek_tail(query.tail)
        yield b""
        async with aclosing(_render_chunks(env, cursor, query, output_ended, renderer)) as chunks:
            async for chunk in chunks:
                yield chunk
    finally:
        exited.cancel()
        cursor.close()


async def _open_cursor(env: ContainersEnv, record: ContainerRecord, *, follow: bool) -> LogCursor:
    recent = env.tracker.recent_exits.find(record.id)
    if recent and recent.log:
        cursor, recent.log = recent.log, None
        return cursor
    return await env.logs.open(Path(record.log_path), follow=follow)


def _on_exit(output_ended: asyncio.Event, cursor: LogCursor, _: asyncio.Future[int]) -> None:
    output_ended.set()
    cursor.wake()


async def _render_chunks(
    env: ContainersEnv,
    cursor: LogCursor,
    query: LogQuery,
    output_ended: asyncio.Event,
    renderer: LogRenderer | None,
) -> AsyncGenerator[bytes, None]:
    renderer = renderer or LogRenderer(query)
    while not renderer.finished:
        # Check before reading, so that one more read follows the exit and no output is lost.
        is_last_read = output_ended.is_set()
        chunk = await cursor.read(renderer.feed, query.block_bytes)
        if chunk:
            yield chunk
        if chunk is not None:
            continue
        if is_last_read:
            break
        remaining_s = _remaining_s(env, query)
        if remaining_s is not None and remaining_s <= 0:
            break
        if query.reports_end:
            yield b""
        await cursor.wait_for_change(remaining_s)
    if rest := renderer.flush():
        yield rest


def _remaining_s(env: ContainersEnv, query: LogQuery) -> float | None:
    """Return the seconds left until the query's `until` time, or None if it has none."""
    if not query.until_ns:
        return None
    return (query.until_ns - env.clock.now_ns()) / SECOND_NS
