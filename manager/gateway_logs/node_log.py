"""Read one node's access log through its tunnel, one page at a time."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final
from urllib.parse import urlencode

from msgspec.structs import replace

from manager.gateway_logs.selection import ServiceSelection
from manager.state.interface import Store
from manager.state.queries.node_release import has_engine_0_4
from manager.tunnel.broadcast import call_node
from manager.tunnel.tunnels import OpenStream
from protos.skep.v1.tunnel_pb2 import RequestHead
from skep.api.access.principal import SYSTEM, encode_principal
from skep.api.errors import Unavailable
from skep.api.types.monitoring.traffic import GatewayLogEntry, GatewayLogPage
from skep.process.clock import Clock
from skep.process.times import SECOND_NS, to_api_time

_TIMEOUT_S: Final = 15.0


@dataclass(frozen=True, slots=True)
class LogQuery:
    """A caller's query, and the means to answer it. `store` has only the caller's objects.

    node_names:  the nodes to read; empty for all.
    filters:     the query parameters that the nodes apply.
    tail:        the number of entries from the end; None for all.
    """

    store: Store
    open_stream: OpenStream
    clock: Clock
    services: ServiceSelection
    node_names: Sequence[str] = ()
    filters: Sequence[tuple[str, str]] = ()
    since_ns: int = 0
    tail: int | None = None
    follow: bool = False


class NodeLog:
    """The position of one query in one node's log. A failure becomes an entry with `Error`."""

    def __init__(self, query: LogQuery, node_id: str, started_ns: int) -> None:
        self.node_id = node_id
        self.has_history = True
        self.is_behind = False
        self._query = query
        self._started_ns = started_ns
        self._since_ns = query.since_ns
        self._history: dict[str, str] = {}
        self._head = ""
        self._name = node_id
        self._has_failed = False
        self._is_disk_full = self._is_off = False

    async def read_history(
        self, service_ids: list[str] | None, limit: int
    ) -> list[GatewayLogEntry]:
        """Return the next page of past requests: the newest first if the query has a `tail`."""
        is_reversed = self._query.tail is not None
        position = self._history | {"reverse": str(is_reversed), "limit": str(limit)}
        try:
            page = await self._call(service_ids, position)
        except Unavailable as error:
            self.has_history = False
            return self._report_failure(error)
        self._head = self._head or _join(page.Head)
        self._history = {"end": _join(page.End)}
        if not is_reversed:
            self._history["start"] = _join(page.Start)
        self.has_history = page.Start != page.End and limit > 0
        return self._list_entries(page)

    async def read_new(self, service_ids: list[str] | None) -> list[GatewayLogEntry]:
        """Return the next page of the requests since the query began."""
        if not self._head:  # the node was not reached, or not in the cluster, at that time
            self._since_ns = max(self._since_ns, self._started_ns)
        try:
            page = await self._call(service_ids, {"start": self._head})
        except Unavailable as error:
            self.is_behind = False
            return self._report_failure(error)
        self._head, self.is_behind = _join(page.Start), page.Start != page.End
        return self._list_entries(page)

    async def _call(
        self, service_ids: list[str] | None, position: dict[str, str]
    ) -> GatewayLogPage:
        if (node := self._query.store.view().nodes.get(self.node_id)) is None:
            raise Unavailable("it has left the cluster")
        self._name = node.display_name
        if not has_engine_0_4(node):
            raise Unavailable("it runs a release before 0.4.0, which has no access log")
        seconds, nanoseconds = divmod(self._since_ns, SECOND_NS)
        parameters = [*self._query.filters, *position.items()]
        parameters.append(("since", f"{seconds}.{nanoseconds:09d}"))
        if service_ids is not None:
            parameters.append(("services", ",".join(service_ids)))
        head = RequestHead(
            method="GET",
            path="/skep/gateway/logs",
            query=urlencode(parameters, safe=",").encode(),
            principal=encode_principal(SYSTEM),
        )
        page = await call_node(self._query.open_stream, node, head, GatewayLogPage, _TIMEOUT_S)
        self._has_failed = False
        return page

    def _list_entries(self, page: GatewayLogPage) -> list[GatewayLogEntry]:
        warnings = []
        if page.HasGap:
            warnings.append("requests were deleted from its log before they could be read")
        if page.IsDiskFull and not self._is_disk_full:
            warnings.append("its disk is full, so the latest requests may be missing")
        if page.IsOff and not self._is_off:
            warnings.append("its access log is turned off (gateway-log-size is 0)")
        self._is_disk_full, self._is_off = page.IsDiskFull, page.IsOff
        time = page.Entries[0].Time if page.Entries else to_api_time(self._query.clock.now_ns())
        entries = [*(GatewayLogEntry(Time=time, Warning=text) for text in warnings), *page.Entries]
        return [
            replace(
                entry,
                Node=self._name,
                Warning=entry.Warning and f"node {self._name}: {entry.Warning}",
            )
            for entry in entries
        ]

    def _report_failure(self, error: Unavailable) -> list[GatewayLogEntry]:
        """Return the entry that names the node, once for each outage."""
        had_failed, self._has_failed = self._has_failed, True
        text = f"cannot read the requests of node {self._name}: {error.message}"
        time = to_api_time(self._query.clock.now_ns())
        return [] if had_failed else [GatewayLogEntry(Time=time, Node=self._name, Error=text)]


def _join(position: list[int]) -> str:
    return ",".join(map(str, position))
