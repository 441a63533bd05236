"""The registry of network drivers."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager

from engine.networks.core.network_options import NoSuchNetworkDriver
from engine.networks.driver import NetworkDriver, PluginDriver
from engine.networks.record import EndpointRecord, NetworkRecord, SandboxRecord
from skep.api.types.networks import EndpointSettings


class Drivers:
    """The network drivers by name. Sandbox-wide calls are dispatched to every driver."""

    def __init__(self) -> None:
        self._by_name: dict[str, NetworkDriver] = {}
        self.create_plugin_driver: Callable[[], Awaitable[PluginDriver]] | None = None
        self.plugins: PluginDriver | None = None
        self._load_lock = asyncio.Lock()

    async def load_plugins(self, name: str) -> PluginDriver:
        """Return the shared plugin driver, loading it on first use. Errors: NoSuchNetworkDriver."""
        if self.create_plugin_driver is None:
            raise NoSuchNetworkDriver(name)
        async with self._load_lock:
            self.plugins = self.plugins or await self.create_plugin_driver()
        return self.plugins

    def is_built_in(self, name: str) -> bool:
        """Return whether a driver is built in, as opposed to a plugin."""
        return name in self._by_name

    def add(self, name: str, driver: NetworkDriver) -> None:
        """Register a driver."""
        self._by_name[name] = driver

    def get(self, name: str) -> NetworkDriver:
        """Return a driver. Errors: NoSuchNetworkDriver."""
        if name not in self._by_name:
            raise NoSuchNetworkDriver(name)
        return self._by_name[name]

    def for_network(self, network: NetworkRecord) -> NetworkDriver:
        """Return the driver of a network. Errors: NoSuchNetworkDriver."""
        return self.plugins if self.plugins and network.is_remote else self.get(network.driver)

    def all(self) -> list[NetworkDriver]:
        """Return the drivers in registration order."""
        return [*self._by_name.values(), *([self.plugins] if self.plugins else ())]

    @asynccontextmanager
    async def reserve(
        self, container_id: str, names: Sequence[str], requested: Mapping[str, EndpointSettings]
    ) -> AsyncIterator[Mapping[str, EndpointSettings]]:
        """Reserve addresses with every driver, and yield the updated endpoint settings.

        All requested networks are in the store afterwards. Register the sandbox before the context
        exits, because addresses that the sandbox does not use are released on exit.
        Errors:  as `NetworkDriver.reserve`.
        """
        async with AsyncExitStack() as stack:
            for driver in self.all():
                requested = await stack.enter_async_context(
                    driver.reserve(container_id, names, requested)
                )
            yield requested

    async def sync_sandbox(self, sandbox: SandboxRecord) -> None:
        """Update an open sandbox after its networks changed. Errors: Internal."""
        for driver in self.all():
            await driver.sync_sandbox(sandbox)

    def leave(self, sandbox: SandboxRecord) -> None:
        """Release a closing sandbox's resources early: other containers may be waiting for them."""
        for driver in self.all():
            driver.leave(sandbox)

    async def wait_for_release(
        self, container_id: str, teardown: asyncio.Future[None] | None
    ) -> None:
        """Wait until all nodes know that a container has left its networks."""
        for driver in self.all():
            await driver.wait_for_release(container_id, teardown)

    async def after_leave(
        self, sandbox: SandboxRecord, endpoints: Sequence[EndpointRecord]
    ) -> None:
        """Clean up after endpoints were removed from the kernel and the store.

        All drivers are called, even if one fails. Errors: Internal.
        """
        async with AsyncExitStack() as steps:
            for driver in self.all():
                steps.push_async_callback(driver.after_leave, sandbox, endpoints)
