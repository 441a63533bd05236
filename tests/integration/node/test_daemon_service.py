"""The daemon under systemd: socket activation, readiness notification and reloads."""

from __future__ import annotations

import json
import os
import resource
import select
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

import pytest

from tests.integration.node.conftest import new_node
from tests.integration.node.node import Node
from tests.support.waiting import wait_for_process, wait_until

NEEDS_REAL_START = True  # as a service manager starts it

# systemd passes sockets from descriptor 3 on, and names the receiver (sd_listen_fds(3)).
_ACTIVATE = """
import os, sys
os.dup2(int(sys.argv[1]), 3)
os.environ.update(LISTEN_PID=str(os.getpid()), LISTEN_FDS="1", LISTEN_FDNAMES="api")
os.execv(sys.executable, [sys.executable, "-m", "agent", "daemon", *sys.argv[2:]])
"""


@pytest.fixture
def notify_socket(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[socket.socket]:
    """Yield the socket that receives the daemon's sd_notify messages."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as listener:
        listener.settimeout(20)
        listener.bind(str(tmp_path / "notify"))
        monkeypatch.setenv("NOTIFY_SOCKET", str(tmp_path / "notify"))
        yield listener


@pytest.fixture
def node() -> Iterator[Node]:
    """Yield an unstarted daemon, and destroy it afterwards."""
    node = new_node()
    yield node
    node.destroy()


def test_sd_notify_reports_ready_reloading_and_stopping(
    node: Node, notify_socket: socket.socket
) -> None:
    node.start()
    assert notify_socket.recv(4096) == b"READY=1"

    assert node.process is not None
    node.process.send_signal(signal.SIGHUP)
    assert notify_socket.recv(4096).startswith(b"RELOADING=1\nMONOTONIC_USEC=")
    assert notify_socket.recv(4096) == b"READY=1"

    node.stop()
    assert notify_socket.recv(4096) == b"STOPPING=1"


@pytest.mark.parametrize("address", ["fd://api", "unix://{path}"])
def test_socket_activation_serves_early_connections(node: Node, address: str) -> None:
    """A client that connects before the daemon runs gets its response after the start."""
    path = node.socket
    with socket.socket(socket.AF_UNIX) as listener, socket.socket(socket.AF_UNIX) as client:
        listener.bind(str(path))
        listener.listen()
        client.connect(str(path))
        client.sendall(b"GET /_ping HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
        arguments = [*node.command[4:]]
        arguments[arguments.index(node.url)] = address.format(path=path)
        with node.log.open("ab") as log:
            node.process = subprocess.Popen(
                [sys.executable, "-c", _ACTIVATE, str(listener.fileno()), *arguments],
                pass_fds=[listener.fileno()], stdout=log, stderr=log, start_new_session=True,
            )  # fmt: skip
        # With this copy open, a daemon that has failed would look like one that is silent.
        listener.close()

        what = f"the response; the daemon's log: {node.log}"
        wait_for_process(node.process.pid, lambda: select.select([client], [], [], 0)[0], what, 30)
        response = b""
        with suppress(ConnectionResetError):
            response = client.recv(4096)
        assert response.startswith(b"HTTP/1.1 200 "), node.log.read_text()

    node.process.send_signal(signal.SIGTERM)
    assert node.process.wait(30) == 0
    assert path.exists()


def test_fd_address_without_a_passed_socket_is_an_error(node: Node) -> None:
    arguments = [*node.command]
    arguments[arguments.index(node.url)] = "fd://"

    result = subprocess.run(
        arguments, capture_output=True, timeout=30, check=False, text=True, start_new_session=True
    )

    assert result.returncode != 0
    assert "no such socket was passed by systemd" in result.stderr + result.stdout


def test_crash_leaves_a_traceback_in_the_log(node: Node) -> None:
    node.start()
    resource.prlimit(node.process.pid, resource.RLIMIT_CORE, (0, 0))

    node.process.send_signal(signal.SIGSEGV)

    assert node.process.wait(30) == -signal.SIGSEGV
    assert "Fatal Python error: Segmentation fault" in node.log.read_text()


def test_reload_applies_the_configuration_and_emits_an_event(node: Node) -> None:
    node.start()
    events = subprocess.Popen(
        ["docker", "-H", node.url, "events", "--filter", "type=daemon", "--format", "{{json .}}"],
        stdout=subprocess.PIPE, text=True,
    )  # fmt: skip
    assert node.process is not None
    assert events.stdout is not None
    try:
        info = json.loads(node.docker("info", "--format", "{{json .}}").stdout)
        wait_until(lambda: _count_event_listeners(node) > 0, "the event listener")
        (node.root / "daemon.json").write_text('{"labels": ["a=b"], "debug": true}')
        node.process.send_signal(signal.SIGHUP)

        event = json.loads(events.stdout.readline())
    finally:
        events.kill()
        events.communicate()

    assert (
        event["Type"], event["Action"], event["Actor"]["ID"],
    ) == ("daemon", "reload", info["ID"])  # fmt: skip
    attributes = event["Actor"]["Attributes"]
    assert (os.uname().nodename, "true", '["a=b"]') == (
        attributes["name"], attributes["debug"], attributes["labels"],
    )  # fmt: skip
    assert node.docker("info", "--format", "{{.Labels}}").stdout.strip() == "[a=b]"


def _count_event_listeners(node: Node) -> int:
    return int(node.docker("info", "--format", "{{.NEventsListener}}").stdout)


def test_reload_of_an_invalid_configuration_changes_nothing(node: Node) -> None:
    (node.root / "daemon.json").write_text('{"labels": ["a=b"]}')
    node.start()
    assert node.process is not None

    (node.root / "daemon.json").write_text('{"labels": ["c=d"], "nonsense": 1}')
    node.process.send_signal(signal.SIGHUP)

    wait_until(lambda: "daemon.reload_failed" in node.log.read_text(), "the refusal")
    assert "nonsense" in node.log.read_text()
    assert node.docker("info", "--format", "{{.Labels}}").stdout.strip() == "[a=b]"
