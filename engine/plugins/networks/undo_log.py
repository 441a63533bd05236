"""The undo log, which stores the release call for each resource allocated from a plugin.

Each entry is owned by a network or an endpoint. It is *due* once that owner is gone: removed,
rolled back, or lost in a crash. A background task for each plugin sends the due calls, newest
first, and retries while the plugin is down. New requests to a plugin wait until its due calls are
delivered, since a late release could free an address that was reassigned in the meantime.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from contextlib import suppress
from itertools import count
from typing import Final

import msgspec
import structlog
from msgspec import Struct

from engine.plugins.networks.calls import R, send
from engine.plugins.networks.core.protocol import PluginCall, PluginResponse
from engine.ports.plugins import (
    CALL_TIMEOUT_S,
    PluginMethodMissing,
    PluginRefused,
    Plugins,
    PluginUnavailable,
)
from engine.ports.records import RecordChange, Records
from skep.api.errors import SkepError
from skep.process.backoff import Backoff
from skep.process.clock import Clock
from skep.process.tasks import cancel, run_to_completion

log = structlog.get_logger(__name__)

_RECORD_KIND: Final = "network undo"
_BACKOFF: Final = Backoff(initial_s=1.0, max_s=60.0)
_SETTLE_TIMEOUT_S: Final = 5.0
_MAX_ATTEMPTS: Final = 2


class UndoRecord(Struct, frozen=True):
    """An undo log entry. `replay` is resent at each daemon startup, for stateless plugins."""

    owner: str
    undo: PluginCall
    replay: PluginCall | None = None


class UndoLog:
    """Holds the undo entries, keyed by sequence number, and the background tasks that send them."""

    def __init__(self, plugins: Plugins, records: Records, clock: Clock) -> None:
        self._plugins = plugins
        self._records = records
        self._clock = clock
        self._entries: dict[int, UndoRecord] = {}
        self._numbers = count()
        self._due: set[int] = set()
        self._replays: dict[int, PluginCall] = {}
        self._flushes: dict[str, asyncio.Task[SkepError | None]] = {}
        self._retries: dict[str, asyncio.Task[None]] = {}

    async def restore(self, live_owners: Collection[str]) -> None:
        """Load the log, and release entries not owned by `live_owners` in the background."""
        for key, document in (await self._records.load(_RECORD_KIND)).items():
            entry = self._entries[int(key)] = msgspec.json.decode(document, type=UndoRecord)
            if entry.owner not in live_owners:
                self._due.add(int(key))
            elif entry.replay is not None:
                self._replays[int(key)] = entry.replay
        self._numbers = count(max(self._entries, default=0) + 1)
        for number in (*self._due, *self._replays):
            self._start_retries(self._entries[number].undo.plugin)

    def has_owner(self, owner: str) -> bool:
        """Return whether an owner has entries that are not due."""
        return not self._due.issuperset(self._list_entry_numbers(owner))

    def is_held(self, undo: PluginCall) -> bool:
        """Return whether the resource that `undo` would release still has a live owner."""
        return any(entry.undo == undo and n not in self._due for n, entry in self._entries.items())

    async def add(self, entry: UndoRecord) -> int:
        """Store an entry and return its number. Errors: Internal; the entry stays in memory."""
        number = next(self._numbers)
        self._entries[number] = entry
        change = RecordChange(_RECORD_KIND, str(number), msgspec.json.encode(entry))
        await run_to_completion(self._records.apply([change]))
        return number

    async def apply(
        self, owner: str, call: PluginCall, undo: PluginCall, response_type: type[R]
    ) -> R:
        """Store `undo`, and then send `call`. Errors: as `send`."""
        await self.flush(call)
        await self._plugins.get(call.plugin, call.capability)  # an absent plugin needs no entry
        number = await self.add(UndoRecord(owner, undo))
        try:
            # Shield the call from cancellation, so that the undo cannot reach the plugin first.
            return await run_to_completion(send(self._plugins, call, response_type))
        except PluginRefused:
            await self._delete(number)
            raise

    def release(self, owner: str) -> set[str]:
        """Mark an owner's entries as due; return the names of their plugins."""
        numbers = self._list_entry_numbers(owner)
        self._due.update(numbers)
        names = {self._entries[number].undo.plugin for number in numbers}
        for name in names:
            self._start_retries(name)
        return names

    async def flush(self, next_call: PluginCall) -> None:
        """Wait until the plugin of `next_call` has received all due calls. Errors: as `send`."""
        task = self._start_flush(next_call.plugin)
        await asyncio.wait([task], timeout=CALL_TIMEOUT_S)
        if not task.done():
            raise PluginUnavailable(next_call.plugin, next_call.path, "an earlier call still hangs")
        if error := task.result():
            raise error

    async def settle(self, names: Collection[str]) -> None:
        """Wait up to `_SETTLE_TIMEOUT_S` for these plugins to receive their due calls."""
        if names:
            await asyncio.wait([*map(self._start_flush, names)], timeout=_SETTLE_TIMEOUT_S)

    async def close(self) -> None:
        """Stop the background tasks. The next daemon sends the remaining calls."""
        await self.settle(self._retries)
        await cancel(*self._retries.values(), *self._flushes.values())

    def _list_entry_numbers(self, owner: str) -> list[int]:
        return [number for number, entry in self._entries.items() if entry.owner == owner]

    def _start_retries(self, name: str) -> None:
        self._start_flush(name)
        if name not in self._retries or self._retries[name].done():
            self._retries[name] = asyncio.create_task(self._retry(name))

    async def _retry(self, name: str) -> None:
        failures = 0
        while self._find_next_entry(name) is not None:
            if error := await asyncio.shield(self._start_flush(name)):
                if not failures:
                    log.warning("network.plugin_calls_delayed", plugin=name, error=error.message)
                failures += 1
                await self._clock.sleep(_BACKOFF.delay_s(failures, 0))

    def _start_flush(self, name: str) -> asyncio.Task[SkepError | None]:
        if name not in self._flushes or self._flushes[name].done():
            self._flushes[name] = asyncio.create_task(self._send_all(name))
        return self._flushes[name]

    def _find_next_entry(self, name: str) -> int | None:
        """Return a plugin's oldest entry to replay, or else its newest due entry."""
        numbers = *sorted(self._replays), *sorted(self._due, reverse=True)
        return next((n for n in numbers if self._entries[n].undo.plugin == name), None)

    async def _send_all(self, name: str) -> SkepError | None:
        try:
            while (number := self._find_next_entry(name)) is not None:
                await self._deliver(self._replays.get(number) or self._entries[number].undo)
                if self._replays.pop(number, None) is None:
                    await self._delete(number)
        except SkepError as error:
            return error
        return None

    async def _deliver(self, call: PluginCall) -> None:
        """Send a call; raise only if the plugin is down, so one bad call cannot block the rest."""
        for _ in range(_MAX_ATTEMPTS):
            try:
                with suppress(PluginMethodMissing):
                    await send(self._plugins, call, PluginResponse)
            except PluginRefused as error:
                reason = error.message
                break
            except PluginUnavailable as error:
                reason = error.message
                probe = PluginCall(call.plugin, call.capability, "GetCapabilities")
                with suppress(PluginRefused):
                    await send(self._plugins, probe, PluginResponse)
            else:
                return
        log.warning("network.plugin_call_failed", plugin=call.plugin, error=reason)

    async def _delete(self, number: int) -> None:
        await self._records.apply([RecordChange(_RECORD_KIND, str(number), None)])
        self._entries.pop(number, None)
        self._due.discard(number)
