"""The records of managed plugins, in memory and on disk."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path
from weakref import WeakValueDictionary

import structlog

from engine.plugins.core.record import PluginRecord
from engine.plugins.disk import PluginDisk, run_on_disk
from engine.plugins.remote import RemotePlugin
from engine.ports.plugins import Plugin, PluginNotFound
from skep.api.errors import AmbiguousPrefix, Conflict, SkepError
from skep.api.plugins.discovery import PluginDirectories

log = structlog.get_logger(__name__)


class PluginStore:
    """The installed plugins. Callers must shield mutating methods from cancellation."""

    def __init__(self, disk: PluginDisk, directories: PluginDirectories) -> None:
        self._disk = disk
        self._directories = directories
        self._records: dict[str, PluginRecord] = {}
        self._clients: dict[str, dict[str, Plugin]] = {}
        self._reserved_names: set[str] = set()
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        self._index_lock = asyncio.Lock()

    async def load(self) -> None:
        """Read the records from disk."""
        self._records = {record.id: record for record in await run_on_disk(self._disk.load)}
        try:
            await run_on_disk(self._disk.write_index, self.all())
        except SkepError as error:  # if the disk is full, the existing index is still usable
            log.warning("plugin.index_not_written", reason=error.message)

    def all(self) -> list[PluginRecord]:
        """Return the records, ordered by name."""
        return sorted(self._records.values(), key=lambda record: record.name)

    def find(self, name: str) -> PluginRecord | None:
        """Return the plugin with this name or full id."""
        return next((record for record in self._records.values() if name in record.aliases), None)

    def resolve(self, ref: str) -> PluginRecord:
        """Look a plugin up by name or id prefix. Errors: PluginNotFound, AmbiguousPrefix."""
        if record := self.find(ref):
            return record
        matches = [record for record in self.all() if ref and record.id.startswith(ref)]
        if len(matches) > 1:
            raise AmbiguousPrefix(ref)
        if not matches:
            raise PluginNotFound(ref)
        return matches[0]

    def get_client(self, record: PluginRecord, capability: str) -> Plugin:
        """Return the client that drivers use to call a plugin. Errors: PluginNotFound."""
        if not record.is_enabled:
            raise PluginNotFound(record.name, "it is installed, but disabled")
        if capability.lower() not in record.capabilities:
            raise PluginNotFound(record.name, f"the plugin does not implement {capability}")

        def translate_path(path: str) -> Path:  # runs in a thread, possibly after an upgrade
            current = next((other for other in self.all() if other.name == record.name), record)
            return self._disk.translate_path(current, path)

        clients = self._clients.setdefault(record.id, {})
        if capability not in clients:
            socket_path = str(self._disk.locate(record).socket)
            clients[capability] = RemotePlugin(
                record.name, capability, self._directories, socket_path, translate_path
            )
        return clients[capability]

    @asynccontextmanager
    async def lock(self, ref: str) -> AsyncIterator[PluginRecord]:
        """Hold one plugin's lock, and yield its current record. Errors: as `resolve`."""
        plugin_id = self.resolve(ref).id
        lock = self._locks.setdefault(plugin_id, asyncio.Lock())
        async with lock:
            yield self.resolve(plugin_id)

    @contextmanager
    def reserve(self, name: str) -> Iterator[None]:
        """Reserve a name while its plugin is being installed. Errors: Conflict."""
        if name in self._reserved_names or self.find(name):
            raise Conflict(f"plugin {name} already exists")
        self._reserved_names.add(name)
        try:
            yield
        finally:
            self._reserved_names.remove(name)

    async def add(self, record: PluginRecord, staged: Path) -> None:
        """Store a new, disabled plugin with its staged content."""
        await run_on_disk(self._disk.add, record, staged)
        self._records[record.id] = record

    async def put(self, record: PluginRecord) -> None:
        """Replace a record."""
        async with self._index_lock:
            await run_on_disk(self._disk.write_index, {**self._records, record.id: record}.values())
            try:
                await run_on_disk(self._disk.write, record)
            except SkepError:
                await run_on_disk(self._disk.write_index, self.all())
                raise
            self._records[record.id] = record
            self._clients.pop(record.id, None)

    async def remove(self, record: PluginRecord) -> None:
        """Delete a disabled plugin and its files."""
        await run_on_disk(self._disk.remove, record)
        del self._records[record.id]
