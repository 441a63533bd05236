"""Log delivery over real sockets: journald, syslog transports, and servers that disconnect."""

from __future__ import annotations

import asyncio
import json
import os
import shutil
import socket
import ssl
import subprocess
from collections import deque
from collections.abc import AsyncIterator, Iterator
from dataclasses import replace
from pathlib import Path

import pytest

from engine.logs.adapters.log_delivery import RemoteLogDelivery
from engine.logs.core import journald
from engine.logs.core.line_reader import LogLine
from engine.logs.core.log_server import LogServer, TlsOptions
from engine.logs.core.log_source import LogSource
from skep.api.errors import Unavailable
from tests.support.certificates import create_context, make_certificates
from tests.support.waiting import wait_until

JOURNALD = Path("/lib/systemd/systemd-journald")
STAMP = b"2026-01-02T15:04:05.123456789+00:00"
# Its directories are a mount namespace's own: the machine's journal is not touched.
START_JOURNALD = f"""
set -e
for path in /run /var/log; do mount -t tmpfs tmpfs $path; done
mkdir -p /run/systemd/journal
exec {JOURNALD}
"""


@pytest.fixture
async def servers() -> AsyncIterator[RemoteLogDelivery]:
    """Yield the adapter."""
    adapter = RemoteLogDelivery()
    yield adapter
    adapter.close()


@pytest.fixture
def journal() -> Iterator[subprocess.Popen[bytes]]:
    """Start a private journald."""
    missing_tools = [name for name in ("unshare", "journalctl") if shutil.which(name) is None]
    if (
        os.geteuid()
        or missing_tools
        or not JOURNALD.exists()
        or not Path("/etc/machine-id").exists()
    ):
        pytest.skip("needs root and systemd's journal")
    process = subprocess.Popen(["unshare", "-m", "sh", "-c", START_JOURNALD])
    yield process
    process.terminate()
    process.wait()


async def test_the_journal_keeps_fields_and_long_messages(
    servers: RemoteLogDelivery, journal: subprocess.Popen[bytes]
) -> None:
    """A message too large for a datagram is sent as a sealed memfd."""
    path = f"/proc/{journal.pid}/root{journald.SOCKET}"
    wait_until(lambda: Path(path).exists(), "the journal to listen")
    big = "x" * 300_000
    source = LogSource(container_id="ab" * 32, name="web", extra={"note": "two\nlines", "big": big})
    write = journald.create_encoder(source, {})
    lines = [LogLine(b"stdout", STAMP, b"one"), LogLine(b"stderr", STAMP, b"two")]
    messages = deque(message for line in lines for message in write(line))

    connection = await servers.connect(
        [LogServer(network="unixgram", path=path, accepts_memfd=True)]
    )
    await connection.send(messages)
    connection.close()

    read = ["nsenter", "-m", "-t", str(journal.pid), "journalctl", "-a", "-o", "json"]

    def entries() -> list[dict[str, str]]:
        result = subprocess.run([*read, "CONTAINER_NAME=web"], capture_output=True, check=False)
        return [json.loads(line) for line in result.stdout.splitlines()]

    wait_until(lambda: len(entries()) == 2, "the entries")
    assert [(entry["MESSAGE"], entry["PRIORITY"]) for entry in entries()] == [
        ("one", "6"),
        ("two", "3"),
    ]
    assert {(entry["NOTE"], entry["BIG"]) for entry in entries()} == {("two\nlines", big)}


async def test_datagrams_wait_for_a_slow_reader(servers: RemoteLogDelivery, tmp_path: Path) -> None:
    """A full queue is no error, and loses nothing."""
    messages = [b"message %d" % number for number in range(2000)]
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as server:
        server.bind(str(tmp_path / "log"))
        server.settimeout(5)
        connection = await servers.connect(
            [LogServer(network="unixgram", path=str(tmp_path / "log"))]
        )
        sending = asyncio.create_task(connection.send(deque(messages)))

        received = await asyncio.to_thread(lambda: [server.recv(100) for _ in messages])

        await sending
        connection.close()
    assert messages == received


async def test_tls_verifies_server_and_presents_client_certificate(
    servers: RemoteLogDelivery, tmp_path: Path
) -> None:
    """Without its CA the server is rejected, unless verification is off."""
    keys = make_certificates(tmp_path)
    context = create_context(keys / "ca.pem", ssl.Purpose.CLIENT_AUTH)
    context.load_cert_chain(keys / "server.pem", keys / "server-key.pem")
    context.verify_mode = ssl.CERT_REQUIRED
    received: asyncio.Queue[bytes] = asyncio.Queue()

    async def read(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await received.put(await reader.read())
        writer.close()

    server = await asyncio.start_server(read, "127.0.0.1", 0, ssl=context)
    plain = LogServer(network="tcp", host="127.0.0.1", port=server.sockets[0].getsockname()[1])
    client_tls = TlsOptions(cert=str(keys / "client.pem"), key=str(keys / "client-key.pem"))

    for tls in (replace(client_tls, ca=str(keys / "ca.pem")), replace(client_tls, verify=False)):
        connection = await servers.connect([replace(plain, tls=tls)])
        await connection.send(deque([b"one ", b"two"]))
        connection.close()
        assert await received.get() == b"one two"
    with pytest.raises(Unavailable, match="certificate verify failed"):
        await servers.connect([replace(plain, tls=client_tls)])
    server.close()


async def test_connection_closed_by_server_is_detected(servers: RemoteLogDelivery) -> None:
    """The closure is detected before any message is lost."""
    closed = asyncio.Event()

    async def hang_up(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.close()
        await writer.wait_closed()
        closed.set()

    server = await asyncio.start_server(hang_up, "127.0.0.1", 0)
    port = server.sockets[0].getsockname()[1]
    connection = await servers.connect([LogServer(network="tcp", host="127.0.0.1", port=port)])
    await closed.wait()
    messages = deque([b"x"])

    with pytest.raises(Unavailable, match="closed by the server"):
        await connection.send(messages)

    assert messages == deque([b"x"])
    connection.close()
    server.close()


async def test_send_waits_for_acknowledgements(servers: RemoteLogDelivery) -> None:
    """Messages without an acknowledgement stay queued."""

    async def acknowledge(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readexactly(4)
        writer.write(b"ok" * 2)
        await reader.readexactly(2)
        writer.close()

    server = await asyncio.start_server(acknowledge, "127.0.0.1", 0)
    port = server.sockets[0].getsockname()[1]
    address = LogServer(network="tcp", host="127.0.0.1", port=port, ack_bytes=2)
    connection = await servers.connect([address])

    await connection.send(deque([b"aa", b"bb"]))
    messages = deque([b"cc"])
    with pytest.raises(Unavailable):
        await connection.send(messages)

    assert messages == deque([b"cc"])
    connection.close()
    server.close()


async def test_first_reachable_server_is_used(servers: RemoteLogDelivery, tmp_path: Path) -> None:
    """The local syslog is found this way. If all servers fail, the last error is raised."""
    missing = [
        LogServer(network=network, path=str(tmp_path / network)) for network in ("unixgram", "unix")
    ]

    with pytest.raises(Unavailable, match=r"dial unix .*: connect: no such file or directory"):
        await servers.connect(missing)

    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as server:
        server.bind(str(tmp_path / "log"))
        available = LogServer(network="unixgram", path=str(tmp_path / "log"))
        (await servers.connect([*missing, available])).close()


async def test_checkpoint_is_stored_beside_the_log(
    servers: RemoteLogDelivery, tmp_path: Path
) -> None:
    """Saving a checkpoint does not recreate a removed container's directory."""
    path = tmp_path / "x.log"

    assert await servers.load_checkpoint(path) == b""
    await servers.save_checkpoint(path, b"mark")
    assert await servers.load_checkpoint(path) == b"mark"

    await servers.save_checkpoint(tmp_path / "gone" / "x.log", b"mark")
    assert not (tmp_path / "gone").exists()
