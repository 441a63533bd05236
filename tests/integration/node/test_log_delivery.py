"""Delivery of container logs to log servers that the tests run."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.integration.node.node import Node
from tests.integration.node.syslog_server import SyslogServer
from tests.support.waiting import wait_until


@pytest.fixture
def server(tmp_path: Path) -> Iterator[SyslogServer]:
    """Yield a syslog server."""
    syslog = SyslogServer(tmp_path / "log")
    yield syslog
    syslog.close()


def syslog_flags(path: Path, *more: str) -> list[str]:
    """Return the `docker run` flags that log to the socket at `path`."""
    log_options = [f"syslog-address=unix://{path}", *more]
    return [
        "--log-driver",
        "syslog",
        *(part for option in log_options for part in ("--log-opt", option)),
    ]


def numbered_lines(lines: int) -> list[str]:
    """Return the lines that the test containers write."""
    return [f"line {number}" for number in range(1, lines + 1)]


def test_all_output_of_a_short_lived_container_is_delivered(
    daemon: Node, server: SyslogServer
) -> None:
    """The test includes `--rm` containers, and a last line without a newline."""
    flags = syslog_flags(server.path)
    script = "echo out; echo err >&2; printf open"

    daemon.docker("run", "--rm", *flags, "busybox", "sh", "-c", script)
    daemon.docker("run", "--name", "kept", *flags, "busybox", "echo", "again")

    wait_until(lambda: len(server.texts) == 4, "four lines")
    assert sorted(server.texts[:3]) == ["err", "open", "out"]
    assert daemon.docker("logs", "kept").stdout == "again\n"


def test_daemon_crash_and_log_rotation_lose_no_line(
    killable_daemon: Node, server: SyslogServer
) -> None:
    """Lines that were in flight may be delivered twice."""
    node = killable_daemon
    script = "trap exit USR1; i=0; while :; do i=$((i+1)); echo line $i; usleep 500; done"
    flags = syslog_flags(server.path, "cache-max-size=20k", "cache-max-file=1000")
    node.docker("run", "-d", "--name", "long", *flags, "busybox", "sh", "-c", script)
    wait_until(lambda: len(server.texts) > 500, "lines")
    node.kill()
    node.start()

    node.docker("kill", "--signal", "USR1", "long")
    node.docker("wait", "long")

    written = node.docker("logs", "long").stdout.splitlines()
    wait_until(lambda: written[-1] in server.texts[-1:], "the last line")
    assert written == numbered_lines(len(written))
    assert list(dict.fromkeys(server.texts)) == written


def test_unreachable_server_does_not_stop_running_containers(daemon: Node, tmp_path: Path) -> None:
    """The backlog is delivered when the server returns. Only a start needs the server."""
    path = tmp_path / "log"
    server = SyslogServer(path)
    script = "while [ ! -e /go ]; do usleep 10000; done; echo one; sleep 100"
    daemon.docker(
        "run", "-d", "--name", "going", *syslog_flags(path), "busybox", "sh", "-c", script
    )
    server.close()

    daemon.docker("exec", "going", "touch", "/go")
    wait_until(lambda: daemon.docker("logs", "going").stdout == "one\n", "the line")
    refused = daemon.docker("run", "--rm", *syslog_flags(path), "busybox", "true", check=False)
    assert "failed to initialize logging driver: dial unix" in refused.stderr

    server = SyslogServer(path)
    wait_until(lambda: server.texts == ["one"], "the line to arrive")
    server.close()
    daemon.docker("rm", "-f", "going")


def test_without_a_cache_docker_logs_is_refused(daemon: Node, server: SyslogServer) -> None:
    """The message is Docker's."""
    flags = syslog_flags(server.path, "cache-disabled=true")
    daemon.docker("run", "--name", "uncached", *flags, "busybox", "echo", "hi")

    result = daemon.docker("logs", "uncached", check=False)

    assert "configured logging driver does not support reading" in result.stderr
    wait_until(lambda: server.texts == ["hi"], "the line")
