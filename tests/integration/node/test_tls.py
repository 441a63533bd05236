"""The docker CLI over mutual TLS: bidirectional streams, half-close and untrusted clients."""

from __future__ import annotations

import os
import secrets
import socket
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.integration.node.conftest import new_node
from tests.integration.node.images import busybox_archive
from tests.integration.node.node import Node
from tests.integration.node.terminal import Terminal
from tests.support.certificates import make_certificates
from tests.support.docker_plugins import CONFIGS, needs_plugins
from tests.support.ports import free_port
from tests.support.waiting import wait_until


class TlsDaemon:
    """A daemon on a TLS port, and a docker CLI that connects to it."""

    def __init__(self, node: Node, port: int, certificates: Path) -> None:
        self.node = node
        self.port = port
        self.certificates = certificates

    def command(self, *arguments: str, client: str = "client") -> list[str]:
        """Return the command line for a client with that certificate ("" for none)."""
        line = ["docker", "-H", f"tcp://127.0.0.1:{self.port}", "--tlsverify",
                "--tlscacert", str(self.certificates / "ca.pem")]  # fmt: skip
        if client:
            line += ["--tlscert", str(self.certificates / f"{client}.pem"),
                     "--tlskey", str(self.certificates / f"{client}-key.pem")]  # fmt: skip
        return [*line, *arguments]

    def run(
        self, *arguments: str, stdin: bytes = b"", client: str = "client"
    ) -> subprocess.CompletedProcess[bytes]:
        """Run docker and capture its output."""
        environment = {**os.environ, "DOCKER_CONFIG": str(self.node.root / "cli")}
        return subprocess.run(
            self.command(*arguments, client=client), input=stdin, capture_output=True,
            timeout=60, check=False, env=environment,
        )  # fmt: skip


@pytest.fixture(scope="module")
def remote(tmp_path_factory: pytest.TempPathFactory) -> Iterator[TlsDaemon]:
    """Yield a daemon that listens with mutual TLS."""
    certificates = make_certificates(tmp_path_factory.mktemp("tls"))
    port = free_port()
    node = new_node(
        "--host", f"tcp://127.0.0.1:{port}", "--tlsverify",
        "--tlscacert", str(certificates / "ca.pem"),
        "--tlscert", str(certificates / "server.pem"),
        "--tlskey", str(certificates / "server-key.pem"),
    )  # fmt: skip
    try:
        node.start()
        remote = TlsDaemon(node, port, certificates)
        loaded = remote.run("load", stdin=busybox_archive())
        assert loaded.returncode == 0, loaded.stderr
        yield remote
    finally:
        node.destroy()


def test_exit_code_is_returned_although_stdin_was_not_read(remote: TlsDaemon) -> None:
    """The daemon finishes while the client is still sending."""
    result = remote.run(
        "run", "--rm", "-i", "busybox", "sh", "-c", "echo result; exit 3", stdin=bytes(4_000_000)
    )

    assert (result.returncode, result.stdout, result.stderr) == (3, b"result\n", b"")


def test_output_continues_after_stdin_is_closed(remote: TlsDaemon) -> None:
    """A close_notify closes only one direction, so the later output is complete."""
    text = os.urandom(1 << 20).hex().encode()

    result = remote.run(
        "run", "--rm", "-i", "busybox", "sh", "-c", "cat > /tmp/x; sleep 0.3; cat /tmp/x",
        stdin=text,
    )  # fmt: skip

    assert (result.returncode, text == result.stdout) == (0, True), result.stderr


def test_large_streams_pass_in_both_directions_concurrently(remote: TlsDaemon) -> None:
    content = os.urandom(16 << 20)

    result = remote.run("run", "--rm", "-i", "busybox", "cat", stdin=content)

    assert (result.returncode, content == result.stdout) == (0, True), result.stderr


def test_terminal(remote: TlsDaemon) -> None:
    terminal = Terminal(remote.command("run", "--rm", "-it", "busybox", "sh"), 30, 100)
    terminal.wait_for("# ")
    terminal.type("stty size\r")
    terminal.wait_for("30 100")
    terminal.type("exit 7\r")

    assert terminal.finish() == 7


def test_exec_and_followed_logs(remote: TlsDaemon) -> None:
    script = "trap 'echo two; exit' USR1; echo one; while :; do sleep 0.05; done"
    remote.run("run", "-d", "--name", "tls", "busybox", "sh", "-c", script)
    follower = subprocess.Popen(
        remote.command("logs", "-f", "tls"), stdout=subprocess.PIPE, text=True
    )

    assert follower.stdout is not None
    assert follower.stdout.readline() == "one\n"
    result = remote.run("exec", "-i", "tls", "cat", stdin=b"given")
    remote.run("kill", "--signal", "USR1", "tls")

    assert (result.returncode, result.stdout) == (0, b"given")
    assert follower.communicate(timeout=20)[0] == "two\n"
    remote.run("rm", "-f", "tls")


@pytest.mark.parametrize("client", ["", "ca"])
def test_untrusted_clients_are_rejected(remote: TlsDaemon, client: str, tmp_path: Path) -> None:
    """The client has either no certificate, or one from another CA."""
    untrusted = remote
    if client:
        other = make_certificates(tmp_path)
        (other / "ca.pem").write_bytes((remote.certificates / "ca.pem").read_bytes())
        untrusted = TlsDaemon(remote.node, remote.port, other)

    result = untrusted.run("version", client="client" if client else "")

    assert result.returncode != 0
    assert b"tls" in result.stderr.lower() or b"certificate" in result.stderr.lower()
    assert b"Server" not in result.stdout


def test_disconnected_clients_leak_no_descriptors(remote: TlsDaemon) -> None:
    """The cases are half a handshake, no handshake, and a killed `docker attach`."""
    assert remote.node.process is not None
    fds = Path(f"/proc/{remote.node.process.pid}/fd")
    remote.run("run", "-d", "-i", "--name", "held", "busybox", "cat")
    before = len(list(fds.iterdir()))

    idle = [socket.create_connection(("127.0.0.1", remote.port)) for _ in range(20)]
    for connection in idle[:10]:
        connection.sendall(b"\x16\x03\x01\x02\x00\x01\x00")
    attached = subprocess.Popen(remote.command("attach", "held"), stdin=subprocess.PIPE)
    wait_until(lambda: len(list(fds.iterdir())) >= before + 21, "the clients to be connected")
    attached.kill()
    attached.communicate()
    for connection in idle:
        connection.close()

    wait_until(lambda: len(list(fds.iterdir())) <= before, "the descriptors to be closed")
    assert remote.run("rm", "-f", "held").returncode == 0


@needs_plugins
def test_build_sends_its_context(remote: TlsDaemon, tmp_path: Path) -> None:
    """BuildKit's hijacked connections also work inside TLS."""
    (tmp_path / "Dockerfile").write_text("FROM busybox\nCOPY f /f\n")
    content = secrets.token_bytes(3_000_000)
    (tmp_path / "f").write_bytes(content)
    (remote.node.root / "cli").mkdir(exist_ok=True)
    plugins = remote.node.root / "cli/cli-plugins"
    plugins.symlink_to(CONFIGS[0] / "cli-plugins")

    built = remote.run("build", "-q", str(tmp_path))
    result = remote.run("run", "--rm", built.stdout.decode().strip(), "cat", "/f")

    assert content == result.stdout, built.stderr
