"""A daemon's audit log: its recorder and, if a log driver is set, its shipper."""

from __future__ import annotations

import asyncio

from agent.access.audit_shipper import AuditShipper
from engine.ports.log_delivery import LogDelivery
from engine.settings import Settings
from skep.api.access.authorize import FindOwner
from skep.api.access.identity import AccessSource
from skep.api.audit.recorder import (
    DAEMON,
    DIRECTORY_NAME,
    MANAGER,
    AuditEnv,
    AuditRecorder,
    DescribeObject,
)
from skep.api.http.query import Arguments
from skep.api.types.audit import AuditPage
from skep.api.types.containers import LogConfig
from skep.process.clock import Clock
from skep.process.tasks import cancel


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
        """Send the records in the background, if the settings name a log driver."""
        if self._log_config.Type:
            self._shipper = AuditShipper(self._directory, self._log_config, delivery, clock)
            self._tasks.append(asyncio.create_task(self._shipper.run()))

    async def search(self, arguments: Arguments, *, with_manager: bool) -> AuditPage:
        """Search the daemon's files, and the manager's if asked to. Errors: InvalidArgument."""
        page = await self.recorder.search(arguments, *([MANAGER] if with_manager else []))
        if self._shipper is not None and self._shipper.problem:
            page.Warnings.append(f"records are not shipped: {self._shipper.problem}")
        return page

    async def close(self) -> None:
        """Write the remaining records, and stop shipping."""
        await self.recorder.close()
        await cancel(*self._tasks)
