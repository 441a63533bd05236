"""A daemon's audit log: its recorder, and the shipper that sends records to a log driver."""

from __future__ import annotations

import asyncio
import os
import re
import socket
import time
from collections import deque
from pathlib import Path
from typing import Final

import msgspec
import structlog

from engine.logs.core.line_reader import LogLine
from engine.logs.core.log_drivers import REMOTE_DRIVERS, LineEncoder
from engine.logs.core.log_source import LogSource
from engine.logs.core.log_tag import TagContext, expand_tag
from engine.logs.ports import LogConnection, LogDelivery
from engine.settings import Settings
from skep.api.access.authorize import FindOwner
from skep.api.access.identity import AccessSource
from skep.api.audit.core.record import format_time
from skep.api.audit.files import DIRECTORY_NAME, Position, Series, list_series, read_lines_after
from skep.api.audit.recorder import (
    DAEMON,
    MANAGER,
    AuditEnv,
    AuditRecorder,
    DescribeObject,
)
from skep.api.errors import SkepError
from skep.api.http.query import Arguments
from skep.api.types.auth.audit import AuditPage
from skep.api.types.containers import LogConfig
from skep.process.backoff import Backoff
from skep.process.clock import Clock
from skep.process.tasks import cancel

log = structlog.get_logger(__name__)


class NodeAudit:
    """Records the daemon's requests, and searches and ships the records of its node."""

    def __init__(
        self,
        settings: Settings,
        source: AccessSource,
        find_owner: FindOwner,
        describe_object: DescribeObject,
    ) -> None:
        self._directory = settings.data_root / DIRECTORY_NAME
        self._log_config = LogConfig(settings.audit_log_driver, dict(settings.audit_log_opts))
        self._shipper: AuditShipper | None = None
        self._tasks: list[asyncio.Task[None]] = []
        self.recorder = AuditRecorder(
            AuditEnv(
                directory=self._directory,
                process=DAEMON,
                source=source,
                find_owner=find_owner,
                describe_object=describe_object,
            )
        )

    def start_shipping(self, delivery: LogDelivery, clock: Clock) -> None:
        """Start shipping records in the background, if an audit log driver is configured."""
        if self._log_config.Type:
            self._shipper = AuditShipper(self._directory, self._log_config, delivery, clock)
            self._tasks.append(asyncio.create_task(self._shipper.run()))

    async def search(self, arguments: Arguments, *, with_manager: bool) -> AuditPage:
        """Search the daemon's log, and optionally the manager's. Errors: InvalidArgument."""
        page = await self.recorder.search(arguments, *([MANAGER] if with_manager else []))
        if self._shipper is not None and self._shipper.problem:
            page.Warnings.append(f"records are not shipped: {self._shipper.problem}")
        return page

    async def close(self) -> None:
        """Write the remaining records, and stop shipping."""
        await self.recorder.close()
        await cancel(*self._tasks)


# Ship the audit records of this node's daemon and manager to a remote log driver.
#
# The shipper tails the files, and checkpoints its offsets. No request waits for the server, and a
# restarted daemon resumes where it stopped. Records in flight may be delivered twice.

_SOURCE_NAME: Final = "skep-audit"
_POLL_INTERVAL_S: Final = 0.5
_BACKOFF: Final = Backoff(initial_s=0.5, max_s=15.0, jitter=0.0)
_TIME: Final = re.compile(rb'"Time":"(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{9})Z"')


class AuditShipper:
    """Ships the audit logs in a directory. `problem` is the current shipping error, or ""."""

    def __init__(
        self, directory: Path, config: LogConfig, delivery: LogDelivery, clock: Clock
    ) -> None:
        self.problem = ""
        self._series = [*list_series(directory, DAEMON), *list_series(directory, MANAGER)]
        self._checkpoint_path = directory / "log"
        self._servers = REMOTE_DRIVERS[config.Type].list_servers(config.Config or {})
        self._encode = _create_encoder(config)
        self._delivery = delivery
        self._clock = clock
        self._positions: dict[str, Position] | None = None
        self._connection: LogConnection | None = None

    async def run(self) -> None:
        """Ship new records until cancelled."""
        failures = 0
        try:
            while True:
                try:
                    has_shipped = await self._ship_blocks()
                except (SkepError, OSError) as error:
                    failures += 1
                    self._disconnect()
                    self._report(str(error))
                    await self._clock.sleep(_BACKOFF.delay_s(failures, 0.0))
                    continue
                failures = 0
                self._report("")
                if not has_shipped:
                    await self._clock.sleep(_POLL_INTERVAL_S)
        finally:
            self._disconnect()

    async def _ship_blocks(self) -> bool:
        """Send a block of new lines from each series of rotated files; return False if idle."""
        if self._positions is None:
            self._positions = await self._load_positions()
        positions = self._positions
        blocks = await asyncio.to_thread(self._read_blocks, positions)
        for series, position, messages in blocks:
            if self._connection is None:
                self._connection = await self._delivery.connect(self._servers)
            await self._connection.send(messages)
            previous = positions.get(series.name, position)
            if position.number > previous.number + 1:
                log.error("audit.rotated_before_shipping", series=series.name)
            positions[series.name] = position
        if blocks:
            checkpoint = msgspec.json.encode(positions)
            await self._delivery.save_checkpoint(self._checkpoint_path, checkpoint)
        return bool(blocks)

    def _read_blocks(
        self, positions: dict[str, Position]
    ) -> list[tuple[Series, Position, deque[bytes]]]:
        blocks = []
        for series in self._series:
            lines, position = read_lines_after(series, positions.get(series.name, Position()))
            if lines:
                messages = (part for line in lines for part in self._encode(_to_log_line(line)))
                blocks.append((series, position, deque(messages)))
        return blocks

    async def _load_positions(self) -> dict[str, Position]:
        checkpoint = await self._delivery.load_checkpoint(self._checkpoint_path)
        try:
            return msgspec.json.decode(checkpoint, type=dict[str, Position])
        except msgspec.MsgspecError:  # the checkpoint is missing, or truncated by a power loss
            return {}

    def _report(self, problem: str) -> None:
        if problem and not self.problem:
            log.error("audit.not_shipped", reason=problem)
        elif self.problem and not problem:
            log.info("audit.shipped_again")
        self.problem = problem

    def _disconnect(self) -> None:
        if self._connection is not None:
            self._connection.close()
            self._connection = None


def _create_encoder(config: LogConfig) -> LineEncoder:
    options, host = config.Config or {}, socket.gethostname()
    context = TagContext(name=_SOURCE_NAME, hostname=host, options=options)
    tag = expand_tag(options.get("tag") or _SOURCE_NAME, context)
    source = LogSource(
        container_id="", name=_SOURCE_NAME, tag=tag, extra={}, host=host, pid=os.getpid()
    )
    return REMOTE_DRIVERS[config.Type].create_encoder(source, options)


def _to_log_line(line: bytes) -> LogLine:
    match = _TIME.search(line)
    timestamp = match[1] if match else format_time(time.time_ns()).removesuffix("Z").encode()
    return LogLine(b"stdout", timestamp + b"+00:00", line)
