"""Unmodified docker-py against real containers."""

from __future__ import annotations

import socket as sockets
import threading
from collections.abc import Iterator
from typing import Any

import pytest
from docker.client import DockerClient
from docker.errors import APIError, ContainerError, ImageNotFound, NotFound
from docker.types import LogConfig, Mount, Ulimit

from skep.api.frames import Stream
from tests.integration.node.images import busybox_archive
from tests.integration.node.node import Node
from tests.support.frame_decoder import FrameDecoder


@pytest.fixture
def client(daemon: Node) -> Iterator[DockerClient]:
    """Yield docker-py on the shared daemon."""
    client = daemon.api()
    yield client
    client.close()


def test_ping_version_info(client: DockerClient) -> None:
    assert client.ping() is True
    assert client.version()["Os"] == "linux"
    assert "runc" in client.info()["Runtimes"]


def test_run_returns_the_output(client: DockerClient) -> None:
    output = client.containers.run("busybox", ["echo", "hello"], remove=True)

    assert output == b"hello\n"
    assert client.containers.list(all=True) == []


def test_failed_run_raises_container_error_with_stderr(client: DockerClient) -> None:
    with pytest.raises(ContainerError) as caught:
        client.containers.run("busybox", ["sh", "-c", "echo why >&2; exit 3"], remove=True)

    assert caught.value.exit_status == 3
    assert "why" in str(caught.value)


def test_detached_container_lifecycle(client: DockerClient) -> None:
    container = client.containers.run("busybox", ["sleep", "600"], detach=True, name="py-life")

    container.reload()
    assert container.status == "running"
    assert "sleep 600" in container.top()["Processes"][0][-1]
    container.pause()
    container.reload()
    assert container.status == "paused"
    container.unpause()
    container.rename("py-life-2")
    assert client.containers.get("py-life-2").id == container.id
    container.restart(timeout=0)
    container.stop(timeout=0)
    assert container.wait()["StatusCode"] == 137
    container.remove()
    with pytest.raises(NotFound):
        client.containers.get(str(container.id))


def test_logs_can_be_fetched_and_followed(client: DockerClient) -> None:
    container = client.containers.run(
        "busybox", ["sh", "-c", "for n in 1 2 3; do echo $n; done; echo bad >&2"], detach=True
    )

    assert list(container.logs(stream=True, follow=True, stderr=False)) == [b"1\n", b"2\n", b"3\n"]
    assert container.logs(stdout=False, stderr=True) == b"bad\n"
    assert container.logs(stderr=False, tail=4).partition(b"2")[0] == b"1\n"


def test_exec_with_demux_env_user_tty_stream_and_detach(client: DockerClient) -> None:
    container = client.containers.run("busybox", ["sleep", "600"], detach=True)
    command = ["sh", "-c", "echo out; echo err >&2; exit 4"]

    result: Any = container.exec_run(command, demux=True)
    assert (result.exit_code, result.output) == (4, (b"out\n", b"err\n"))
    assert (
        container.exec_run(["sh", "-c", "env | grep a="], environment={"a": "b"}).output == b"a=b\n"
    )
    assert b"uid=33(www)" in container.exec_run("id", user="www").output
    assert container.exec_run("pwd", tty=True, workdir="/tmp").output == b"/tmp\r\n"
    chunks: Any = container.exec_run(["seq", "2"], stream=True).output
    assert b"".join(chunks) == b"1\n2\n"
    # docker-py inspects immediately, and gets None while the command runs.
    assert container.exec_run(["true"], detach=True).exit_code in {None, 0}


def test_exec_over_a_socket(client: DockerClient) -> None:
    container = client.containers.run("busybox", ["sleep", "600"], detach=True)

    connection: Any = container.exec_run(["cat"], stdin=True, socket=True).output
    raw: sockets.socket = connection._sock
    raw.sendall(b"typed")
    raw.shutdown(sockets.SHUT_WR)

    assert _read_frames(raw) == [(Stream.STDOUT, b"typed")]
    connection.close()


def test_attach_over_a_socket(client: DockerClient) -> None:
    container = client.containers.create("busybox", ["cat"], stdin_open=True)
    connection: Any = container.attach_socket(params={"stdin": 1, "stdout": 1, "stream": 1})
    container.start()
    raw: sockets.socket = connection._sock

    raw.sendall(b"line\n")
    header = raw.recv(8)

    assert (header[0], header[7]) == (1, 5)
    assert raw.recv(5) == b"line\n"
    connection.close()


def _read_frames(raw: sockets.socket) -> list[tuple[Stream, bytes]]:
    decoder, frames = FrameDecoder(), []
    while received := raw.recv(65536):
        frames += list(decoder.feed(received))
    return [(Stream(stream), bytes(payload)) for stream, payload in frames]


def test_images(client: DockerClient) -> None:
    (image,) = client.images.load(busybox_archive("py-image:1"))

    assert image.tag("py-image", "2")
    image.reload()
    assert {"py-image:1", "py-image:2"} <= set(image.tags)
    assert image.id in [listed_image.id for listed_image in client.images.list(name="py-image")]
    assert len(b"".join(image.save())) > 1 << 20
    assert image.history()
    client.images.remove("py-image:2")
    client.images.remove("py-image:1")
    with pytest.raises(ImageNotFound):
        client.images.get("py-image:1")


def test_missing_image_raises_image_not_found(client: DockerClient) -> None:
    with pytest.raises(ImageNotFound, match="No such image"):
        client.containers.create("nowhere:none", "true")


def test_networks(client: DockerClient) -> None:
    network = client.networks.create("py-net", labels={"a": "b"})
    try:
        container = client.containers.run(
            "busybox", ["sleep", "600"], detach=True, network="py-net"
        )
        network.reload()
        assert [attached.id for attached in network.containers] == [container.id]
        assert [
            listed_network.name for listed_network in client.networks.list(filters={"label": "a=b"})
        ] == ["py-net"]
        with pytest.raises(APIError) as caught:
            network.remove()
        assert caught.value.status_code == 403
        container.remove(force=True)
    finally:
        network.remove()


def test_volumes(client: DockerClient) -> None:
    volume = client.volumes.create("py-volume", labels={"a": "b"})
    try:
        client.containers.run(
            "busybox", ["sh", "-c", "echo kept > /v/f"], remove=True,
            volumes={"py-volume": {"bind": "/v", "mode": "rw"}},
        )  # fmt: skip
        mount = Mount("/v", "py-volume", read_only=True)
        output = client.containers.run("busybox", ["cat", "/v/f"], remove=True, mounts=[mount])

        assert output == b"kept\n"
        assert [
            listed_volume.name for listed_volume in client.volumes.list(filters={"label": "a"})
        ] == ["py-volume"]
    finally:
        volume.remove()


def test_events_of_a_run(client: DockerClient) -> None:
    stream = client.events(decode=True, filters={"type": "container"})
    actions: list[str] = []

    def read() -> None:
        for event in stream:
            actions.append(event["Action"])
            if event["Action"] == "destroy":
                return

    reader = threading.Thread(target=read)
    reader.start()
    client.containers.run("busybox", ["true"], remove=True)
    reader.join(20)
    stream.close()

    assert [action for action in actions if action in ("create", "start", "die", "destroy")] == [
        "create",
        "start",
        "die",
        "destroy",
    ]


def test_create_with_many_options(client: DockerClient) -> None:
    container = client.containers.create(
        "busybox", ["true"], name="py-options", hostname="box", user="www", working_dir="/tmp",
        environment={"A": "1"}, labels={"a": "b"}, mem_limit="64m", memswap_limit="128m",
        cpu_shares=512, cpu_period=100000, cpu_quota=50000, cpuset_cpus="0", pids_limit=50,
        cap_add=["NET_ADMIN"], cap_drop=["MKNOD"], security_opt=["no-new-privileges"],
        dns=["10.0.0.1"], dns_search=["example.com"], extra_hosts={"other": "10.0.0.2"},
        ports={"80/tcp": None}, tmpfs={"/run": "size=1m"}, read_only=True,
        restart_policy={"Name": "on-failure", "MaximumRetryCount": 3}, shm_size="16m",
        sysctls={"net.ipv4.ip_forward": "1"}, ulimits=[Ulimit(name="nofile", soft=100, hard=200)],
        log_config=LogConfig(type=LogConfig.types.JSON, config={"max-size": "1m"}),
        init=True, ipc_mode="private", oom_score_adj=100, stop_signal="SIGINT", group_add=["29"],
        devices=["/dev/null:/dev/mine:rw"], healthcheck={"test": ["NONE"]},
    )  # fmt: skip

    host = client.api.inspect_container(str(container.id))["HostConfig"]
    assert host["Memory"] == 64 << 20
    assert [name.removeprefix("CAP_") for name in host["CapAdd"]] == ["NET_ADMIN"]
    assert host["RestartPolicy"] == {"Name": "on-failure", "MaximumRetryCount": 3}
    assert host["Ulimits"] == [{"Name": "nofile", "Soft": 100, "Hard": 200}]
    container.start()
    assert container.wait()["StatusCode"] == 0


def test_errors_have_the_expected_class_and_message(client: DockerClient) -> None:
    with pytest.raises(NotFound, match="No such container: nobody"):
        client.containers.get("nobody")
    client.containers.create("busybox", name="py-taken")
    with pytest.raises(APIError, match="is already in use by container") as caught:
        client.containers.create("busybox", name="py-taken")

    assert caught.value.status_code == 409
