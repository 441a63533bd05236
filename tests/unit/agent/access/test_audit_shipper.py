"""Ship the audit log's files to a real syslog server."""

from __future__ import annotations

import asyncio
from contextlib import closing
from pathlib import Path

from agent.access.audit_shipper import AuditShipper
from api.audit.files import SeriesWriter, list_series
from api.types.containers import LogConfig
from engine.adapters.logs.log_delivery import RemoteLogDelivery
from process.clock import SystemClock
from process.tasks import race
from tests.fakes.small_cluster import until
from tests.integration.node.test_log_delivery import SyslogServer


class IdleClock(SystemClock):
    """Tells when the shipper has nothing left to send."""

    def __init__(self) -> None:
        self.is_idle = asyncio.Event()

    async def sleep(self, seconds: float) -> None:
        self.is_idle.set()
        await asyncio.Event().wait()


async def test_new_shipper_resumes_in_the_files_of_both_processes(tmp_path: Path) -> None:
    directory = tmp_path / "audit"
    config = LogConfig("syslog", {"syslog-address": f"unix://{tmp_path}/log"})
    series = [*list_series(directory, "daemon"), *list_series(directory, "manager")]
    expected = []

    with closing(SyslogServer(tmp_path / "log")) as server:
        for number in range(2):
            for files in series:
                expected.append(f"{files.name} {number}")
                SeriesWriter(files).append(f"{expected[-1]}\n".encode())
            with closing(RemoteLogDelivery()) as delivery:
                clock = IdleClock()
                shipper = AuditShipper(directory, config, delivery, clock)
                async with race(shipper.run(), clock.is_idle.wait()):
                    pass
        await until(lambda: expected[-1] in server.texts)

    assert server.texts == expected
