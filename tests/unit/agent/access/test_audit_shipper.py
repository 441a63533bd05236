"""Ship the audit log's files to the servers of log drivers."""

from __future__ import annotations

import asyncio
import json
from contextlib import closing
from pathlib import Path

import pytest
from msgspec import msgpack

from agent.access.audit import AuditShipper
from engine.logs.adapters.log_delivery import RemoteLogDelivery
from skep.api.audit.files import SeriesWriter, list_series
from skep.api.types.containers import LogConfig
from skep.process.clock import SystemClock
from skep.process.tasks import race
from tests.integration.node.syslog_server import SyslogServer
from tests.support.waiting import until


class IdleClock(SystemClock):
    """Tells when the shipper has nothing left to send."""

    def __init__(self) -> None:
        self.is_idle = asyncio.Event()

    async def sleep(self, seconds: float) -> None:
        self.is_idle.set()
        await asyncio.Event().wait()


async def ship(directory: Path, config: LogConfig) -> None:
    with closing(RemoteLogDelivery()) as delivery:
        clock = IdleClock()
        shipper = AuditShipper(directory, config, delivery, clock)
        async with race(shipper.run(), clock.is_idle.wait()):
            pass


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
            await ship(directory, config)
        await until(lambda: expected[-1] in server.texts)

    assert server.texts == expected


@pytest.mark.parametrize("driver", ["gelf", "fluentd"])
async def test_record_arrives_with_its_own_time_and_the_tag(tmp_path: Path, driver: str) -> None:
    record = '{"Time":"1970-01-01T00:01:00.000000000Z","User":"alice"}'
    SeriesWriter(list_series(tmp_path, "daemon")[0]).append(f"{record}\n".encode())
    received: asyncio.Queue[bytes] = asyncio.Queue()

    async def read(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer):
            received.put_nowait(await reader.read())

    async with await asyncio.start_server(read, "127.0.0.1", 0) as server:
        address = f"tcp://127.0.0.1:{server.sockets[0].getsockname()[1]}"
        await ship(tmp_path, LogConfig(driver, {f"{driver}-address": address}))
        message = await received.get()

    if driver == "gelf":
        fields = json.loads(message.removesuffix(b"\0"))
        tag, time_s, text = fields["_tag"], fields["timestamp"], fields["short_message"]
    else:
        tag, time_s, fields, _ = msgpack.decode(message)
        text = fields["log"]
    assert (tag, time_s, text) == ("skep-audit", 60, record)
