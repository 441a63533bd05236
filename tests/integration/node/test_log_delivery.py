"""Logs of real containers on their way to log servers that the tests open."""

from __future__ import annotations

import socket
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.integration.node.node import Node, wait_until


class SyslogServer:
    """Keeps the text of each message that comes to a unix socket."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.texts: list[str] = []
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._socket.bind(str(path))
        self._thread = threading.Thread(target=self._read)
        self._thread.start()

    def close(self) -> None:
        """End; who sends then is refused."""
        self._socket.shutdown(socket.SHUT_RDWR)
        self._thread.join()
        self._socket.close()
        self.path.unlink()

    def _read(self) -> None:
        while message := self._socket.recv(1 << 16):
            self.texts.append(message.decode().partition(": ")[2].removesuffix("\n"))


@pytest.fixture
def server(tmp_path: Path) -> Iterator[SyslogServer]:
    """Lend a server."""
    found = SyslogServer(tmp_path / "log")
    yield found
    found.close()


def options(path: Path, *more: str) -> list[str]:
    """Return the flags of `docker run`."""
    words = [f"syslog-address=unix://{path}", *more]
    return ["--log-driver", "syslog", *(part for word in words for part in ("--log-opt", word))]


def numbered(lines: int) -> list[str]:
    """Return what the containers here write."""
    return [f"line {number}" for number in range(1, lines + 1)]


def test_all_of_a_short_life_arrives(daemon: Node, server: SyslogServer) -> None:
    """Also of a container that is removed at its end; a line without an end is one too."""
    flags = options(server.path)
    script = "echo out; echo err >&2; printf open"

    daemon.docker("run", "--rm", *flags, "busybox", "sh", "-c", script)
    daemon.docker("run", "--name", "kept", *flags, "busybox", "echo", "again")

    wait_until(lambda: len(server.texts) == 4, "four lines")
    assert sorted(server.texts[:3]) == ["err", "open", "out"]
    assert daemon.docker("logs", "kept").stdout == "again\n"


def test_a_killed_daemon_loses_nothing(killable_daemon: Node, server: SyslogServer) -> None:
    """Nor do rotations; what was under way comes twice at most."""
    node = killable_daemon
    script = "trap exit USR1; i=0; while :; do i=$((i+1)); echo line $i; usleep 500; done"
    flags = options(server.path, "cache-max-size=20k", "cache-max-file=1000")
    node.docker("run", "-d", "--name", "long", *flags, "busybox", "sh", "-c", script)
    wait_until(lambda: len(server.texts) > 500, "lines")
    node.kill()
    node.start()

    node.docker("kill", "--signal", "USR1", "long")
    node.docker("wait", "long")

    written = node.docker("logs", "long").stdout.splitlines()
    wait_until(lambda: written[-1] in server.texts[-1:], "the last line")
    assert written == numbered(len(written))
    assert list(dict.fromkeys(server.texts)) == written


def test_a_dead_server_stops_no_container(daemon: Node, tmp_path: Path) -> None:
    """It gets all when it is back; only a start needs it."""
    path = tmp_path / "log"
    server = SyslogServer(path)
    script = "while [ ! -e /go ]; do usleep 10000; done; echo one; sleep 100"
    daemon.docker("run", "-d", "--name", "going", *options(path), "busybox", "sh", "-c", script)
    server.close()

    daemon.docker("exec", "going", "touch", "/go")
    wait_until(lambda: daemon.docker("logs", "going").stdout == "one\n", "the line")
    refused = daemon.docker("run", "--rm", *options(path), "busybox", "true", check=False)
    assert "failed to initialize logging driver: dial unix" in refused.stderr

    server = SyslogServer(path)
    wait_until(lambda: server.texts == ["one"], "the line to arrive")
    server.close()
    daemon.docker("rm", "-f", "going")


def test_without_a_cache_docker_logs_is_refused(daemon: Node, server: SyslogServer) -> None:
    """In Docker's words."""
    flags = options(server.path, "cache-disabled=true")
    daemon.docker("run", "--name", "uncached", *flags, "busybox", "echo", "hi")

    done = daemon.docker("logs", "uncached", check=False)

    assert "configured logging driver does not support reading" in done.stderr
    wait_until(lambda: server.texts == ["hi"], "the line")
