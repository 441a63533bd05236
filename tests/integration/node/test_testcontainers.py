"""The unmodified testcontainers library."""

from __future__ import annotations

import os
import urllib.request
from pathlib import Path

import pytest

from tests.integration.node.node import Node
from tests.support.waiting import wait_until

# The Ryuk reaper image would have to be pulled, so these tests clean up themselves.
os.environ.setdefault("TESTCONTAINERS_RYUK_DISABLED", "true")
testcontainers = pytest.importorskip("testcontainers.core.container")
network = pytest.importorskip("testcontainers.core.network")
waiting = pytest.importorskip("testcontainers.core.wait_strategies")

SERVE = "sh -c 'echo hello >/tmp/index.html; echo serving; exec httpd -f -p 80 -h /tmp'"


@pytest.fixture
def docker_host(daemon: Node, monkeypatch: pytest.MonkeyPatch) -> Node:
    """Point the library at the daemon, as a user's shell would."""
    monkeypatch.setenv("DOCKER_HOST", daemon.url)
    return daemon


def test_server_container_with_ports_logs_and_exec(docker_host: Node) -> None:
    container = (
        testcontainers.DockerContainer("busybox:latest")
        .with_command(SERVE)
        .with_exposed_ports(80)
        .with_env("COLOUR", "blue")
        .with_name("tc-server")
        .waiting_for(waiting.LogMessageWaitStrategy("serving"))
    )
    with container:
        url = f"http://{container.get_container_host_ip()}:{container.get_exposed_port(80)}/"
        wait_until(lambda: _get(url) == b"hello\n", "the server")
        status, output = container.exec(["sh", "-c", "echo $COLOUR"])
        stdout, stderr = container.get_logs()

    assert (status, output) == (0, b"blue\n")
    assert (stdout, stderr) == (b"serving\n", b"")
    assert "tc-server" not in docker_host.docker("ps", "-a").stdout


def test_containers_on_a_network_resolve_each_other_by_alias(docker_host: Node) -> None:
    """The network is removed at the end of the block."""
    with network.Network() as net:
        server = (
            testcontainers.DockerContainer("busybox:latest")
            .with_command(SERVE)
            .with_network(net)
            .with_network_aliases("server")
            .waiting_for(waiting.LogMessageWaitStrategy("serving"))
        )
        with server:
            result = docker_host.docker(
                "run", "--rm", "--network", net.name, "busybox", "wget", "-qO-", "http://server/"
            )

    assert result.stdout == "hello\n"
    assert net.name not in docker_host.docker("network", "ls").stdout


def test_volume_mapping_is_read_only_by_default(docker_host: Node, tmp_path: Path) -> None:
    (tmp_path / "seed.sql").write_text("create table t;")
    container = (
        testcontainers.DockerContainer("busybox:latest")
        .with_command("sleep 1000")
        .with_volume_mapping(str(tmp_path), "/seed")
    )
    with container:
        read = container.exec("cat /seed/seed.sql")
        written = container.exec("touch /seed/other")

    assert tuple(read) == (0, b"create table t;")
    assert written.exit_code != 0
    assert "busybox" in docker_host.docker("images").stdout


def _get(url: str) -> bytes:
    try:
        with urllib.request.urlopen(url, timeout=5) as response:
            content: bytes = response.read()
            return content
    except OSError:
        return b""
