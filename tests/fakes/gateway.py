"""A proxy and nftables in memory, for the node's HTTP gateway."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from itertools import count

from engine.gateway.core.route import ProxyRoute
from engine.overlay.ports.overlay import NftTransaction
from skep.api.errors import Internal, SkepError
from skep.api.types.monitoring.traffic import TaskTraffic
from skep.api.types.networking.gateway import GatewayReport, HostCertificate
from tests.fakes.overlay import FakeNftRunner

_COMMAND = re.compile(r"^(add|delete) (table|element) inet (\S+)(?: (\S+) \{ (.*) \})?$", re.M)


class FakeProxy:
    """Implements `Proxy`. `error` fails `start` and `apply`; `refused` services get no port."""

    def __init__(self) -> None:
        self.is_running = False
        self.routes: dict[str, ProxyRoute] = {}
        self.changes: list[Mapping[str, ProxyRoute | None]] = []
        self.error: SkepError | None = None
        self.refused: set[str] = set()
        self.problem = ""
        self.aborted: set[str] = set()
        self.traffic: tuple[TaskTraffic, ...] = ()
        self.draining_tasks: frozenset[str] = frozenset()
        self._ports: dict[str, int] = {}
        self._free_ports = count(20000)

    async def start(self, namespace_path: str) -> None:
        if self.error is not None:
            raise self.error
        self.is_running = True

    async def abort_connections(self, addresses) -> None:
        self.aborted.update(addresses)

    async def apply(
        self, changes: Mapping[str, ProxyRoute | None], *, replace_all: bool = False
    ) -> None:
        if self.error is not None:
            raise self.error
        assert self.is_running
        self.changes.append(changes)
        routes = changes if replace_all else {**self.routes, **changes}
        self.routes = {
            key: route
            for key, route in routes.items()
            if route is not None and route.service_id not in self.refused
        }
        self._ports = {key: self._ports.get(key) or next(self._free_ports) for key in self.routes}

    def get_route_port(self, key: str) -> int:
        return self._ports.get(key, 0)

    def list_certificates(self, service_id: str) -> list[HostCertificate]:
        routes = (route for route in self.routes.values() if route.service_id == service_id)
        return [certificate for route in routes for certificate in route.http.certificates]

    async def list_draining_tasks(self) -> frozenset[str]:
        if self.error is not None:
            raise self.error
        return self.draining_tasks

    async def report(self) -> GatewayReport:
        return GatewayReport(problem=self.problem)

    async def take_traffic(self) -> tuple[TaskTraffic, ...]:
        traffic, self.traffic = self.traffic, ()
        return traffic

    async def detach(self) -> None:
        return

    async def stop(self) -> None:
        self.is_running, self.routes, self._ports = False, {}, {}


class FakeTables(FakeNftRunner):
    """Keeps the elements of the tables that match `names`, and refuses to delete a missing one."""

    def __init__(self, names: str = "gateway") -> None:
        super().__init__()
        self._names = re.compile(names)
        self.tables: dict[tuple[str, str], dict[str, str]] = {}

    async def run(self, key: str, namespace_path: str, text: str) -> None:
        await super().run(key, namespace_path, text)
        tables = {table_key: dict(elements) for table_key, elements in self.tables.items()}
        for command, kind, table, name, elements in _COMMAND.findall(text):
            if not self._names.search(table):
                continue
            table_key = namespace_path, table
            if kind == "table":
                tables.pop(table_key, None)
                if command == "delete" and f"table inet {table} {{" in text:
                    tables[table_key] = {}
                continue
            for element in (f"{name} {element}" for element in elements.split(", ")):
                key_ = element.partition(" : ")[0]
                if table_key not in tables or (
                    command == "delete" and key_ not in tables[table_key]
                ):
                    raise Internal("No such file or directory")
                if command == "delete":
                    del tables[table_key][key_]
                else:
                    assert tables[table_key].setdefault(key_, element) == element
        self.tables = tables

    async def run_all(self, transactions: Sequence[NftTransaction]) -> dict[str, SkepError]:
        failed: dict[str, SkepError] = {}
        for transaction in transactions:
            try:
                await self.run(transaction.key, transaction.namespace_path, transaction.script)
            except SkepError as error:
                failed[transaction.key] = error
        return failed

    async def read_elements(
        self, namespace_path: str, table: str, family: str = "", *, with_maps: bool = False
    ) -> set[str]:
        return set(self.tables.get((namespace_path, table), {}).values())
