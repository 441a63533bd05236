"""Attach to real containers."""

from __future__ import annotations

import os
import subprocess

from skep.api.frames import Stream
from tests.integration.node.hijacked import HijackedClient
from tests.integration.node.node import Node

ATTACH = "/v1.47/containers/{}/attach?stream=1&stdin=1&stdout=1&stderr=1"


def create_container(
    daemon: Node, name: str, *command: str, options: tuple[str, ...] = ("-i",)
) -> str:
    """Create a container and return its id."""
    return daemon.docker("create", "--name", name, *options, "busybox", *command).stdout.strip()


def test_large_stdin_passes_through_cat_intact(daemon: Node) -> None:
    """With `docker run -i … cat < file`, a half-close ends the input."""
    data = os.urandom(1 << 20) * 20

    result = subprocess.run(
        ["docker", "-H", daemon.url, "run", "--rm", "-i", "busybox", "cat"],
        input=data, capture_output=True, timeout=60, check=True,
    )  # fmt: skip

    assert result.stdout == data


def test_streams_are_framed_from_the_first_byte(daemon: Node) -> None:
    """A client that attaches before the start sees all output of a short-lived container."""
    name = create_container(daemon, "io-first", "sh", "-c", "echo out; echo err >&2")
    client = HijackedClient(daemon.socket, ATTACH.format(name))
    assert client.status == "HTTP/1.1 101 UPGRADED"

    daemon.docker("start", name)

    assert client.read_frames() == {Stream.STDOUT: b"out\n", Stream.STDERR: b"err\n"}
    client.close()


def test_logs_and_live_stream_join_without_gap_or_duplicate(daemon: Node) -> None:
    """The client attaches with logs=1 and stream=1 while the container writes."""
    script = "for i in $(seq 3000); do echo $i; done; read x; seq 3001 6000"
    name = create_container(daemon, "io-history", "sh", "-c", script)
    daemon.docker("start", name)

    target = f"/v1.47/containers/{name}/attach?logs=1&stream=1&stdout=1&stdin=1"
    client = HijackedClient(daemon.socket, target)
    client.send(b"go\n")

    assert client.read_frames()[Stream.STDOUT].split() == [b"%d" % n for n in range(1, 6001)]
    client.close()


def test_client_disconnect_does_not_affect_the_container(daemon: Node) -> None:
    """The next client is served normally."""
    name = create_container(daemon, "io-vanish", "sh", "-c", "while echo tick; do sleep 0.05; done")
    first = HijackedClient(daemon.socket, ATTACH.format(name))
    daemon.docker("start", name)
    first.read_until(b"tick")

    first.close()

    second = HijackedClient(daemon.socket, ATTACH.format(name))
    second.read_until(b"tick")
    second.close()
    assert daemon.docker("inspect", "-f", "{{.State.Running}}", name).stdout == "true\n"


FLOOD = "read x; head -c 20000000 /dev/zero | tr '\\0' x; echo; echo done >&2"


def test_slow_client_gets_every_byte(daemon: Node) -> None:
    """A slow reader applies back-pressure like a pipe, so nothing is dropped."""
    name = create_container(daemon, "io-late", "sh", "-c", FLOOD)
    late = HijackedClient(daemon.socket, ATTACH.format(name))
    daemon.docker("start", name)
    other = HijackedClient(daemon.socket, f"/v1.47/containers/{name}/attach?stream=1&stderr=1")

    late.send(b"go\n")

    assert late.read_frames()[Stream.STDOUT] == b"x" * 20_000_000 + b"\n"
    assert other.read_frames() == {Stream.STDERR: b"done\n"}
    late.close()
    other.close()


def test_stalled_client_unblocks_the_container_when_it_disconnects(daemon: Node) -> None:
    """Closing a forgotten terminal must let the other clients continue."""
    name = create_container(daemon, "io-stuck", "sh", "-c", FLOOD)
    stuck = HijackedClient(daemon.socket, ATTACH.format(name))
    daemon.docker("start", name)
    other = HijackedClient(daemon.socket, f"/v1.47/containers/{name}/attach?stream=1&stderr=1")
    stuck.send(b"go\n")

    stuck.close()

    assert b"done" in other.read_until(b"done")
    other.close()


def test_detach_keys_leave_the_container_running(daemon: Node) -> None:
    """The daemon detects them, for clients that do not do so themselves."""
    name = create_container(daemon, "io-detach", "sh", options=("-it",))
    target = f"{ATTACH.format(name)}&detachKeys=a,ctrl-b"
    client = HijackedClient(daemon.socket, target)
    daemon.docker("start", name)
    client.read_until(b"# ")

    client.send(b"a")
    client.send(b"\x02")

    client.read_all()
    assert daemon.docker("inspect", "-f", "{{.State.Running}}", name).stdout == "true\n"
    client.close()


def test_attach_to_a_paused_container_gets_409(daemon: Node) -> None:
    daemon.docker("run", "-d", "--name", "io-paused", "busybox", "sleep", "60")
    daemon.docker("pause", "io-paused")

    refused = daemon.docker("attach", "io-paused", check=False)
    client = HijackedClient(daemon.socket, ATTACH.format("io-paused"))

    assert refused.returncode == 1
    assert client.status.startswith("HTTP/1.1 409")
    client.close()
    daemon.docker("unpause", "io-paused")
