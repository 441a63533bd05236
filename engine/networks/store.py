"""The in-memory index of networks and sandboxes, backed by records on disk."""

from __future__ import annotations

import asyncio
from weakref import WeakValueDictionary

import msgspec

from engine.networks.core.dns import DnsDirectory, DnsView
from engine.networks.dns_names import build_dns_entries, build_dns_view
from engine.networks.record import LOCAL, NetworkRecord, SandboxRecord
from engine.ports.records import RecordChange, Records
from skep.api.addresses import Subnet
from skep.api.errors import AmbiguousPrefix, NoSuchNetwork

_EMPTY_DNS_VIEW = DnsView(networks=(), may_forward=False)


class NetworkStore:
    """Indexes networks by id and name, and sandboxes by container id; tracks free addresses.

    Not thread-safe: use it from the event loop. Methods that change only memory are synchronous.
    """

    def __init__(self, records: Records) -> None:
        self._records = records
        self._networks: dict[str, NetworkRecord] = {}
        self._ids_by_name: dict[str, str] = {}
        self._subnets: dict[str, list[Subnet]] = {}
        self._sandboxes: dict[str, SandboxRecord] = {}
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        self._addresses_released = asyncio.Condition()
        self._closing_count = 0
        self._last_ephemeral_port = 0
        self.change_lock = asyncio.Lock()
        # Networks that a plugin is still creating, by id. Their names and subnets are reserved.
        self.pending: dict[str, NetworkRecord] = {}
        # The swarm's address pools and node networks, which subnet allocation avoids if possible.
        self.avoided_subnets: list[str] = []
        self.dns = DnsDirectory()
        self._dns_views: dict[str, DnsView] = {}

    @property
    def unfiltered(self) -> NetworkStore:
        """The store without per-user filtering, for detecting name and subnet conflicts."""
        return self

    async def load(self) -> list[SandboxRecord]:
        """Read all networks; return the stored sandboxes, which are not registered yet."""
        for document in (await self._records.load("network")).values():
            self._index(msgspec.json.decode(document, type=NetworkRecord))
        sandboxes = (await self._records.load("endpoint")).values()
        return [msgspec.json.decode(document, type=SandboxRecord) for document in sandboxes]

    def all(self) -> list[NetworkRecord]:
        """Return every network, oldest first."""
        return list(self._networks.values())

    def find(self, ref: str) -> NetworkRecord | None:
        """Return a network by id or name; None if there is none. Ids take precedence."""
        return self._networks.get(ref) or self._networks.get(self._ids_by_name.get(ref, ""))

    def has_name(self, name: str) -> bool:
        """Return whether a network of this name exists."""
        return name in self._ids_by_name or any(name == new.name for new in self.pending.values())

    def reference(self, record: NetworkRecord) -> str:
        """Return a unique reference to a network: its name, or its id if the name is taken."""
        return record.name if self.find(record.name) is record else record.id

    def get(self, ref: str) -> NetworkRecord:
        """Return a network by id, name or unique id prefix.

        Errors:  NoSuchNetwork, AmbiguousPrefix.
        """
        record = self.find(ref)
        if record is not None:
            return record
        matches = [key for key in self._networks if ref and key.startswith(ref)]
        if len(matches) > 1:
            raise AmbiguousPrefix(ref)
        if not matches:
            raise NoSuchNetwork(ref)
        return self._networks[matches[0]]

    async def put(self, record: NetworkRecord) -> None:
        """Store a network."""
        await self._records.apply([RecordChange("network", record.id, msgspec.json.encode(record))])
        self._index(record)

    async def set_owner(self, record: NetworkRecord, owner: str, access_scope: str) -> None:
        """Change a network's owner: at once in memory, then on disk. Its addresses stay in use."""
        record = msgspec.structs.replace(record, owner=owner, access_scope=access_scope)
        self._networks[record.id] = record
        await self._records.apply([RecordChange("network", record.id, msgspec.json.encode(record))])

    async def drop(self, record: NetworkRecord) -> None:
        """Delete a network, if it exists."""
        self._networks.pop(record.id, None)
        self._subnets.pop(record.id, None)
        if self._ids_by_name.get(record.name) == record.id:
            del self._ids_by_name[record.name]
            for other in self._networks.values():
                if other.name == record.name:
                    self._ids_by_name[record.name] = other.id
        await self._records.apply([RecordChange("network", record.id, None)])

    def subnets(self, network_id: str) -> list[Subnet]:
        """Return a network's subnets, which track their free addresses; IPv4 first."""
        return self._subnets.get(network_id, [])

    def list_used_subnets(self) -> list[str]:
        """Return the subnets of all networks, in CIDR form."""
        networks = *self._networks.values(), *self.pending.values()
        return [subnet.subnet for network in networks for subnet in network.subnets]

    async def has_plugin_state(self) -> bool:
        """Return whether a network uses a plugin, or plugin resources still await release."""
        return any(network.uses_plugins for network in self._networks.values()) or bool(
            await self._records.load("network undo")
        )

    def sandbox(self, container_id: str) -> SandboxRecord | None:
        """Return the sandbox of a container, None if it has none."""
        return self._sandboxes.get(container_id)

    def list_attached_sandboxes(self, network_id: str) -> list[SandboxRecord]:
        """Return the sandboxes with an endpoint on a network."""
        return [
            sandbox
            for sandbox in self._sandboxes.values()
            if any(endpoint.network_id == network_id for endpoint in sandbox.endpoints)
        ]

    def all_sandboxes(self) -> list[SandboxRecord]:
        """Return every sandbox."""
        return list(self._sandboxes.values())

    def register(self, record: SandboxRecord) -> None:
        """Add or replace a sandbox in memory, with its DNS entries."""
        container_id = record.container_id
        self._sandboxes[container_id] = record
        self.dns.put(container_id, build_dns_entries(record))
        self._dns_views[container_id] = build_dns_view(record, self._networks)

    async def replace_sandbox(self, old_sandbox: SandboxRecord, new_sandbox: SandboxRecord) -> None:
        """Replace a sandbox in memory and on disk; restore the old record on failure."""
        self.register(new_sandbox)
        try:
            await self.save(new_sandbox)
        except BaseException:
            self.register(old_sandbox)
            raise

    def view(self, container_id: str) -> DnsView:
        """Return the DNS view of a container, or an empty view if it has no sandbox."""
        return self._dns_views.get(container_id, _EMPTY_DNS_VIEW)

    async def save(self, record: SandboxRecord) -> None:
        """Write a sandbox's record to disk."""
        document = msgspec.json.encode(record)
        await self._records.apply([RecordChange("endpoint", record.container_id, document)])

    def unregister(self, container_id: str) -> None:
        """Remove a sandbox from memory, if it is there."""
        self._sandboxes.pop(container_id, None)
        self.dns.drop(container_id)
        self._dns_views.pop(container_id, None)

    async def delete_record(self, container_id: str) -> None:
        """Delete a sandbox's record, if there is one."""
        await self._records.apply([RecordChange("endpoint", container_id, None)])

    def next_ephemeral_port(self, port_range: tuple[int, int]) -> int:
        """Return the port at which to start searching for a free ephemeral port."""
        low, high = port_range
        last = self._last_ephemeral_port
        self._last_ephemeral_port = last + 1 if low <= last < high else low
        return self._last_ephemeral_port

    def lock(self, container_id: str) -> asyncio.Lock:
        """Return the lock for changes to a container's sandbox or to a swarm network instance."""
        return self._locks.setdefault(container_id, asyncio.Lock())

    def begin_sandbox_close(self) -> None:
        """Record that a sandbox is closing, so that its addresses will be released soon."""
        self._closing_count += 1

    async def end_sandbox_close(self) -> None:
        """Record that a sandbox has closed, and wake the tasks that wait for addresses."""
        self._closing_count -= 1
        async with self._addresses_released:
            self._addresses_released.notify_all()

    async def wait_for_release(self) -> bool:
        """Wait until a sandbox has closed; return False immediately if none is closing."""
        if not self._closing_count:
            return False
        async with self._addresses_released:
            await self._addresses_released.wait()
        return True

    def _index(self, record: NetworkRecord) -> None:
        self._networks[record.id] = record
        if not self._is_name_taken_locally(record):
            self._ids_by_name[record.name] = record.id
        if record.id not in self._subnets or record.subnets:
            self._subnets[record.id] = [
                Subnet(subnet.subnet, subnet.ip_range, subnet.reserved_addresses)
                for subnet in record.subnets
            ]

    def _is_name_taken_locally(self, record: NetworkRecord) -> bool:
        """Return whether a different local network already has this network's name.

        Local networks take precedence over swarm networks. If two swarm networks share a name, the
        newer one wins, because the older one is being removed.
        """
        existing = self._networks.get(self._ids_by_name.get(record.name, ""))
        if existing is None or existing.id == record.id:
            return False
        return existing.name == record.name and existing.scope == LOCAL
