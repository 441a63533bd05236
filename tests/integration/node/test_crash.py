"""SIGKILL of the daemon at any point loses no acknowledged state and leaks nothing."""

from __future__ import annotations

import json
import socket
import subprocess
import time
from contextlib import suppress
from pathlib import Path

import pytest

from tests.integration.node.node import Node
from tests.support.waiting import TIMEOUT_SCALE, wait_until


def test_running_containers_survive_a_killed_daemon(killable_daemon: Node) -> None:
    """The process keeps running, its log has no gap, and stop works after the restart."""
    script = "i=0; while true; do i=$((i+1)); echo $i; usleep 20000; done"
    ref = killable_daemon.docker("run", "-d", "busybox", "sh", "-c", script).stdout.strip()
    pid = killable_daemon.docker("inspect", "-f", "{{.State.Pid}}", ref).stdout

    killable_daemon.kill()
    killable_daemon.start()

    assert pid == killable_daemon.docker("inspect", "-f", "{{.State.Pid}}", ref).stdout
    line_count = len(killable_daemon.docker("logs", ref).stdout.split())
    wait_until(
        lambda: len(killable_daemon.docker("logs", ref).stdout.split()) > line_count + 5,
        "the log to grow",
    )
    lines = killable_daemon.docker("logs", ref).stdout.split()
    assert [str(i + 1) for i in range(len(lines))] == lines
    killable_daemon.docker("stop", "-t", "0", ref)


def test_exit_while_the_daemon_is_down_is_reported(killable_daemon: Node, tmp_path: Path) -> None:
    """The monitor keeps the exit code until a daemon reads it."""
    script = "while [ ! -e /signs/go ]; do usleep 10000; done; echo bye; exit 23"
    ref = killable_daemon.docker(
        "run", "-d", "-v", f"{tmp_path}:/signs", "busybox", "sh", "-c", script
    ).stdout.strip()
    pid = Path(
        "/proc", killable_daemon.docker("inspect", "-f", "{{.State.Pid}}", ref).stdout.strip()
    )
    killable_daemon.kill()
    (tmp_path / "go").touch()
    wait_until(lambda: not pid.exists(), "the exit")

    killable_daemon.start()

    state = killable_daemon.docker("inspect", "-f", "{{.State.Status}} {{.State.ExitCode}}", ref)
    assert state.stdout == "exited 23\n"
    assert killable_daemon.docker("logs", ref).stdout == "bye\n"


def test_published_port_and_restart_policy_survive(killable_daemon: Node) -> None:
    """The port mapping stays, and restart=always restarts a container that exited meanwhile."""
    port = killable_daemon.docker(
        "run", "-d", "--name", "web", "-p", "127.0.0.1::80", "busybox", "httpd", "-f", "-p", "80"
    )
    assert port
    killable_daemon.docker("run", "-d", "--name", "phoenix", "--restart", "always", "busybox",
                        "sleep", "0.3")  # fmt: skip
    before = killable_daemon.docker("port", "web").stdout

    killable_daemon.kill()
    killable_daemon.start()

    assert before == killable_daemon.docker("port", "web").stdout
    count = "{{.RestartCount}}"
    wait_until(
        lambda: int(killable_daemon.docker("inspect", "-f", count, "phoenix").stdout) > 0,
        "the restart policy to resume",
    )


def test_open_ipv6_connection_survives_a_killed_daemon(killable_daemon: Node) -> None:
    """A userland proxy process carries it, and the next daemon reclaims the port."""
    killable_daemon.docker("run", "-d", "--name", "echo", "-p", "[::1]::7", "busybox",
                        "nc", "-ll", "-p", "7", "-e", "cat")  # fmt: skip
    port = int(killable_daemon.docker("port", "echo").stdout.rsplit(":", 1)[1])
    with _connect_to_echo(port) as client:
        killable_daemon.kill()
        killable_daemon.start()

        client.sendall(b"more")
        assert client.recv(100) == b"more"
    _connect_to_echo(port).close()


def _connect_to_echo(port: int) -> socket.socket:
    """Connect to an echo server, and retry until it is up."""
    clients: list[socket.socket] = []

    def is_echoing() -> bool:
        client = socket.create_connection(("::1", port), 30)
        with suppress(OSError):
            client.sendall(b"x")
            if client.recv(1) == b"x":
                clients.append(client)
                return True
        client.close()
        return False

    wait_until(is_echoing, "the server to come up")
    return clients[0]


def test_kill_during_concurrent_starts_leaves_no_broken_container(killable_daemon: Node) -> None:
    """After the restart, every listed container works or can be removed."""
    for delay_s in (0.02, 0.05, 0.08, 0.12, 0.2):
        clients = [
            subprocess.Popen(
                ["docker", "-H", killable_daemon.url, "run", "--rm", "-p", "80", "busybox", "true"],
                stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
            )
            for _ in range(4)
        ]  # fmt: skip
        time.sleep(delay_s)  # the moment of the crash is the test's input, not a wait
        killable_daemon.kill()
        for client in clients:
            client.wait(30)
        killable_daemon.start()

    killable_daemon.remove_containers()
    clean: dict[str, list[str]] = {name: [] for name in killable_daemon.leftovers()}
    wait_until(
        lambda: killable_daemon.leftovers() == clean,
        f"{killable_daemon.leftovers()} to be released",
    )
    assert killable_daemon.docker("run", "--rm", "busybox", "echo", "ok").stdout == "ok\n"


def test_second_daemon_on_the_same_data_root_is_refused(killable_daemon: Node) -> None:
    """Two writers would corrupt the database."""
    other = Node(killable_daemon.root, killable_daemon.name, ("--host", f"{killable_daemon.url}2"))

    refused = subprocess.run(
        other.command, capture_output=True, text=True, timeout=30 * TIMEOUT_SCALE, check=False
    )

    assert refused.returncode != 0
    assert str(killable_daemon.root / "data") in refused.stderr
    assert killable_daemon.docker("info").stdout


@pytest.mark.parametrize("driver", ["bridge", "macvlan"])
def test_network_connect_and_disconnect_are_atomic_across_a_kill(
    killable_daemon: Node, parent: str, driver: str
) -> None:
    """The record, sandbox, interfaces and hosts file agree after each restart."""
    options = ("-o", f"parent={parent}") if driver == "macvlan" else ()
    killable_daemon.docker("network", "create", "-d", driver, *options, "late")
    killable_daemon.docker("network", "create", "early")
    killable_daemon.docker("run", "-d", "--name", "box", "--network", "early", "busybox",
                        "sleep", "1000")  # fmt: skip
    probe = killable_daemon.docker("network", "connect", "late", "box", check=False)
    if "the kernel lacks" in probe.stderr:
        pytest.skip(probe.stderr)
    is_connected = _consistent_networks(killable_daemon) == ["early", "late"]
    assert is_connected
    for delay_s in (0.025, 0.03, 0.035, 0.04, 0.05, 0.06):
        action = "disconnect" if is_connected else "connect"
        client = subprocess.Popen(
            ["docker", "-H", killable_daemon.url, "network", action, "late", "box"],
            stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
        )  # fmt: skip
        time.sleep(delay_s)  # the moment of the crash is the test's input, not a wait
        killable_daemon.kill()
        client.wait(30)
        killable_daemon.start()

        is_connected = _consistent_networks(killable_daemon) == ["early", "late"]

    if not is_connected:
        killable_daemon.docker("network", "connect", "late", "box")
    assert _consistent_networks(killable_daemon) == ["early", "late"]
    killable_daemon.docker("rm", "-f", "box")
    killable_daemon.docker("network", "rm", "late", "early")


def _consistent_networks(node: Node) -> list[str]:
    """Return the networks of the container "box", asserting that all sources agree."""
    output = node.docker("inspect", "-f", "{{json .NetworkSettings.Networks}}", "box").stdout
    networks = json.loads(output)
    addresses = sorted(endpoint["IPAddress"] for endpoint in networks.values())
    inside = node.docker("exec", "box", "ip", "-o", "-4", "addr").stdout.splitlines()
    configured = (line.split()[3].partition("/")[0] for line in inside)
    assert addresses == sorted(address for address in configured if address != "127.0.0.1")
    hosts = node.docker("exec", "box", "cat", "/etc/hosts").stdout.splitlines()
    hostname = node.docker("exec", "box", "hostname").stdout.strip()
    assert addresses == sorted(line.split()[0] for line in hosts if line.split()[1:] == [hostname])
    for name in ("early", "late"):
        members = json.loads(node.docker("network", "inspect", name).stdout)[0]["Containers"]
        assert (len(members) == 1) == (name in networks)
    assert "default via" in node.docker("exec", "box", "ip", "route").stdout
    return sorted(networks)
