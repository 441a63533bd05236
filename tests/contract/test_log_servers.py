"""Sending messages to real sockets: a journal, syslog over every transport, a server that goes."""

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

from api.errors import Unavailable
from engine.adapters.logs.log_delivery import LogServers
from engine.core.logs import journald
from engine.core.logs.line_reader import LogLine
from engine.core.logs.log_server import LogServer, TlsOptions
from engine.core.logs.log_source import LogSource
from tests.certificates import make_certificates
from tests.integration.node.node import wait_until

JOURNALD = Path("/lib/systemd/systemd-journald")
STAMP = b"2026-01-02T15:04:05.123456789+00:00"
# Its directories are a mount namespace's own: the machine's journal is not touched.
BEGIN_JOURNAL = f"""
set -e
for each in /run /var/log; do mount -t tmpfs tmpfs $each; done
mkdir -p /run/systemd/journal
exec {JOURNALD}
"""


@pytest.fixture
async def servers() -> AsyncIterator[LogServers]:
    """Give the adapter, and close it."""
    adapter = LogServers()
    yield adapter
    adapter.close()


@pytest.fixture
def journal() -> Iterator[subprocess.Popen[bytes]]:
    """Start a journal of the test's own."""
    lacks = [name for name in ("unshare", "journalctl") if shutil.which(name) is None]
    if os.geteuid() or lacks or not JOURNALD.exists() or not Path("/etc/machine-id").exists():
        pytest.skip("needs root and systemd's journal")
    process = subprocess.Popen(["unshare", "-m", "sh", "-c", BEGIN_JOURNAL])
    yield process
    process.terminate()
    process.wait()


async def test_the_journal_keeps_fields_and_long_messages(
    servers: LogServers, journal: subprocess.Popen[bytes]
) -> None:
    """What fits no datagram goes by a sealed file."""
    path = f"/proc/{journal.pid}/root{journald.SOCKET}"
    wait_until(lambda: Path(path).exists(), "the journal to listen")
    big = "x" * 300_000
    source = LogSource(container_id="ab" * 32, name="web", extra={"note": "two\nlines", "big": big})
    write = journald.writer(source, {})
    lines = [LogLine(b"stdout", STAMP, b"one"), LogLine(b"stderr", STAMP, b"two")]
    messages = deque(message for line in lines for message in write(line))

    link = await servers.connect([LogServer(network="unixgram", path=path, accepts_memfd=True)])
    await link.send(messages)
    link.close()

    read = ["nsenter", "-m", "-t", str(journal.pid), "journalctl", "-a", "-o", "json"]

    def entries() -> list[dict[str, str]]:
        done = subprocess.run([*read, "CONTAINER_NAME=web"], capture_output=True, check=False)
        return [json.loads(line) for line in done.stdout.splitlines()]

    wait_until(lambda: len(entries()) == 2, "the entries")
    assert [(each["MESSAGE"], each["PRIORITY"]) for each in entries()] == [
        ("one", "6"),
        ("two", "3"),
    ]
    assert {(each["NOTE"], each["BIG"]) for each in entries()} == {("two\nlines", big)}


async def test_datagrams_wait_for_a_slow_reader(servers: LogServers, tmp_path: Path) -> None:
    """A full queue is no error, and loses nothing."""
    messages = [b"message %d" % number for number in range(2000)]
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as server:
        server.bind(str(tmp_path / "log"))
        server.settimeout(5)
        link = await servers.connect([LogServer(network="unixgram", path=str(tmp_path / "log"))])
        sending = asyncio.create_task(link.send(deque(messages)))

        found = await asyncio.to_thread(lambda: [server.recv(100) for _ in messages])

        await sending
        link.close()
    assert messages == found


async def test_tls_checks_the_server_and_shows_a_certificate(
    servers: LogServers, tmp_path: Path
) -> None:
    """Without its authority the server is refused, unless the check is switched off."""
    keys = make_certificates(tmp_path)
    context = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH, cafile=keys / "ca.pem")
    context.load_cert_chain(keys / "server.pem", keys / "server-key.pem")
    context.verify_mode = ssl.CERT_REQUIRED
    found: asyncio.Queue[bytes] = asyncio.Queue()

    async def read(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await found.put(await reader.read())
        writer.close()

    server = await asyncio.start_server(read, "127.0.0.1", 0, ssl=context)
    plain = LogServer(network="tcp", host="127.0.0.1", port=server.sockets[0].getsockname()[1])
    own = TlsOptions(cert=str(keys / "client.pem"), key=str(keys / "client-key.pem"))

    for tls in (replace(own, ca=str(keys / "ca.pem")), replace(own, verify=False)):
        link = await servers.connect([replace(plain, tls=tls)])
        await link.send(deque([b"one ", b"two"]))
        link.close()
        assert await found.get() == b"one two"
    with pytest.raises(Unavailable, match="certificate verify failed"):
        await servers.connect([replace(plain, tls=own)])
    server.close()


async def test_a_server_that_closed_is_found_out(servers: LogServers) -> None:
    """Before lines are written into the void."""
    closed = asyncio.Event()

    async def hang_up(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.close()
        await writer.wait_closed()
        closed.set()

    server = await asyncio.start_server(hang_up, "127.0.0.1", 0)
    port = server.sockets[0].getsockname()[1]
    link = await servers.connect([LogServer(network="tcp", host="127.0.0.1", port=port)])
    await closed.wait()
    messages = deque([b"x"])

    with pytest.raises(Unavailable, match="closed by the server"):
        await link.send(messages)

    assert messages == deque([b"x"])
    link.close()
    server.close()


async def test_acknowledged_messages_wait_for_the_answer(servers: LogServers) -> None:
    """Those without one are kept."""

    async def answer(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readexactly(4)
        writer.write(b"ok" * 2)
        await reader.readexactly(2)
        writer.close()

    server = await asyncio.start_server(answer, "127.0.0.1", 0)
    port = server.sockets[0].getsockname()[1]
    address = LogServer(network="tcp", host="127.0.0.1", port=port, reply_bytes=2)
    link = await servers.connect([address])

    await link.send(deque([b"aa", b"bb"]))
    messages = deque([b"cc"])
    with pytest.raises(Unavailable):
        await link.send(messages)

    assert messages == deque([b"cc"])
    link.close()
    server.close()


async def test_the_first_server_that_answers_is_taken(servers: LogServers, tmp_path: Path) -> None:
    """As the machine's own syslog is looked for; if there is none, the reason is the last one's."""
    missing = [LogServer(network=each, path=str(tmp_path / each)) for each in ("unixgram", "unix")]

    with pytest.raises(Unavailable, match=r"dial unix .*: connect: no such file or directory"):
        await servers.connect(missing)

    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as server:
        server.bind(str(tmp_path / "log"))
        there = LogServer(network="unixgram", path=str(tmp_path / "log"))
        (await servers.connect([*missing, there])).close()


async def test_marks_are_kept_beside_the_log(servers: LogServers, tmp_path: Path) -> None:
    """And nothing is made anew for a container that is gone."""
    path = tmp_path / "x.log"

    assert await servers.load_checkpoint(path) == b""
    await servers.save_checkpoint(path, b"mark")
    assert await servers.load_checkpoint(path) == b"mark"

    await servers.save_checkpoint(tmp_path / "gone" / "x.log", b"mark")
    assert not (tmp_path / "gone").exists()
