"""The registry of network drivers."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager

from api.types.networks import EndpointSettings
from engine.core.networks.network_options import NoSuchNetworkDriver
from engine.networks.driver import NetworkDriver
from engine.networks.record import EndpointRecord, NetworkRecord, SandboxRecord


class Drivers:
    """The drivers by name. Calls about a whole sandbox go to all of them."""

    def __init__(self) -> None:
        self._by_name: dict[str, NetworkDriver] = {}

    def add(self, name: str, driver: NetworkDriver) -> None:
        """Add a driver for its networks."""
        self._by_name[name] = driver

    def get(self, name: str) -> NetworkDriver:
        """Return a driver. Errors: NoSuchNetworkDriver."""
        if name not in self._by_name:
            raise NoSuchNetworkDriver(name)
        return self._by_name[name]

    def of(self, network: NetworkRecord) -> NetworkDriver:
        """Return the driver of a network. Errors: NoSuchNetworkDriver."""
        return self.get(network.driver)

    def all(self) -> list[NetworkDriver]:
        """Return the drivers in registration order."""
        return list(self._by_name.values())

    @asynccontextmanager
    async def reserve(
        self, container_id: str, names: Sequence[str], requested: Mapping[str, EndpointSettings]
    ) -> AsyncIterator[Mapping[str, EndpointSettings]]:
        """Reserve addresses with every driver; yield the settings, whose networks are now known.

        Store the sandbox before the block ends: addresses that it does not use are released.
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

    async def after_leave(
        self, sandbox: SandboxRecord, endpoints: Sequence[EndpointRecord]
    ) -> None:
        """Clean up after endpoints that are gone from kernel and store.

        All drivers are called, even if one fails. Errors: Internal.
        """
        async with AsyncExitStack() as steps:
            for driver in self.all():
                steps.push_async_callback(driver.after_leave, sandbox, endpoints)
