"""The machine's interfaces for loops that poll them: they are read again only after a change."""

from __future__ import annotations

import socket
from collections.abc import Awaitable, Callable, Hashable, Sequence
from functools import partial
from typing import Any, TypeVar

from agent.host import interfaces
from agent.host.core.addresses import Interface
from engine.networks.adapters.netlink_watch import INTERFACE_GROUPS, NetlinkWatch
from skep.api.types.cluster_networks import HostNetworks

T = TypeVar("T")


class CachedInterfaces:
    """Keeps the results of `agent.host.interfaces` until the kernel announces a change.

    The kernel queues its notification before the change returns, so no result is out of date.
    Without a subscription, each call reads.
    """

    def __init__(self) -> None:
        self._watch: NetlinkWatch | None = None
        self._results: dict[Hashable, Any] = {}

    async def list_interfaces(self) -> list[Interface]:
        """Return the interfaces that are up. Errors: Internal."""
        return list(await self._get("interfaces", interfaces.list_interfaces))

    async def list_addresses(self) -> frozenset[str]:
        """Return all addresses, except link-local ones. Errors: Internal."""
        return await self._get("addresses", interfaces.list_addresses)

    async def read_host_networks(self, bridge_subnets: Sequence[str]) -> HostNetworks:
        """Return the host's networks, given the engine's bridge subnets. Errors: Internal."""
        read = partial(interfaces.read_host_networks, bridge_subnets)
        return await self._get(tuple(bridge_subnets), read)

    def close(self) -> None:
        """End the subscription. A later call subscribes again."""
        if self._watch is not None:
            self._watch.close()
            self._watch = None

    async def _get(self, key: Hashable, read: Callable[[], Awaitable[T]]) -> T:
        if self._may_have_changed():
            self._results = {}  # a new one, so that a read in progress fills the old one
        results: dict[Hashable, T] = self._results
        if key not in results:
            results[key] = await read()
        return results[key]

    def _may_have_changed(self) -> bool:
        try:
            if self._watch is not None:
                return bool(self._watch.read())
            self._watch = NetlinkWatch(socket.NETLINK_ROUTE, INTERFACE_GROUPS)
        except OSError:
            self.close()
        return True
