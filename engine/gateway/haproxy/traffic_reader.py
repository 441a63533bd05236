"""Read the request counts of HAProxy's worker, and delete the counters that are no longer used."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from typing import Final

from engine.gateway.core.haproxy.counting import TAKE_UNANSWERED
from engine.gateway.core.haproxy.counts import TableRow, list_finished_rows
from engine.gateway.core.haproxy.state import DesiredState
from engine.gateway.core.haproxy.traffic import TrafficMeter, build_add_command, build_show_commands
from engine.gateway.haproxy.runtime_api import RuntimeApi, parse_info
from engine.gateway.haproxy.worker import HaProxyWorker
from skep.api.types.monitoring.traffic import TaskTraffic
from skep.process.clock import Clock
from skep.process.tasks import finish_in_thread
from skep.process.times import SECOND_NS

_CLOCK_MARGIN_S: Final = 2


class TrafficReader:
    """Reads the counters. Calls must not overlap, and raise OSError if HAProxy does not respond.

    on_dropped: receives the number of requests by service that tasks dropped without a log line.
    """

    def __init__(
        self, api: RuntimeApi, clock: Clock, on_dropped: Callable[[Counter[str]], None]
    ) -> None:
        self._api = api
        self._clock = clock
        self._on_dropped = on_dropped
        self._meter = TrafficMeter()
        self._pid = self._previous_pid = 0
        self._read_at_s = 0
        self._is_adopting = False

    def adopt(self) -> None:
        """Discard the next reading, since an earlier daemon has reported a part of it."""
        self._is_adopting = True

    async def read(self) -> dict[str, str]:
        """Add the worker's new requests to those for `take`, and return its tables by name."""
        now_s = self._clock.now_ns() // SECOND_NS
        commands = build_show_commands(max(min(self._read_at_s, now_s) - _CLOCK_MARGIN_S, 0))
        info, unanswered, *responses = await self._api.run(
            ["show info", TAKE_UNANSWERED, *commands.values()]
        )
        pid, _ = parse_info(info)
        if pid == self._previous_pid:  # during a reload, both workers accept commands
            return dict.fromkeys(commands, "")
        if pid != self._pid:
            self._meter.reset()
            self._pid, self._previous_pid = pid, self._pid
        self._read_at_s = now_s
        tables = dict(zip(commands, responses, strict=True))
        self._meter.add_unanswered(unanswered)
        dropped = await finish_in_thread(self._meter.add_tables, tables)
        if self._is_adopting:
            self._is_adopting = False
            self._meter.take()
        elif dropped:
            self._on_dropped(dropped)
        return tables

    async def add_errors(self, errors: Mapping[TableRow, int]) -> None:
        """Add errors to rows that only the daemon writes. In HAProxy, they outlive the daemon."""
        now_s = self._clock.now_ns() // SECOND_NS
        rows = await self._api.run([f"show table {row.table} key {row.key}" for row in errors])
        await self._api.run(
            [
                build_add_command(row, response, count, now_s)
                for (row, count), response in zip(errors.items(), rows, strict=True)
            ]
        )

    def take(self) -> tuple[TaskTraffic, ...]:
        """Return the requests that were read since the previous call."""
        return self._meter.take()

    async def prune(self, desired: DesiredState, worker: HaProxyWorker, services: set[str]) -> None:
        """Read the counters, then delete those of ended rollouts, tasks and routes."""
        servers = (await worker.list_busy_disabled_servers()).union(*worker.loaded.enabled.values())
        tables = await self.read()
        rows = [
            *self._meter.iter_stale_rows(services, servers),
            *list_finished_rows(
                tables["requests"],
                tables["answers"],
                desired.split_services,
                desired.counted_services,
            ),
        ]
        responses = await self._api.run([f"clear table {row.table} key {row.key}" for row in rows])
        self._meter.forget(row for row, error in zip(rows, responses, strict=True) if not error)
