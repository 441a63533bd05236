"""`docker exec` in real containers."""

from __future__ import annotations

import subprocess
from collections.abc import Iterator

import pytest

from tests.integration.node.hijacked import HijackedClient
from tests.integration.node.node import Node
from tests.support.waiting import wait_until


@pytest.fixture
def container_id(daemon: Node) -> Iterator[str]:
    """Yield a sleeping container."""
    yield daemon.docker(
        "run", "-d", "--name", "io-box", "-e", "FROM=container", "busybox", "sleep", "300"
    ).stdout.strip()
    daemon.docker("rm", "-f", "io-box")


@pytest.mark.parametrize(
    ("command", "code", "message"),
    [
        (["true"], 0, ""),
        (["sh", "-c", "exit 3"], 3, ""),
        (["nosuch"], 127, 'exec: "nosuch": executable file not found in $PATH'),
        (["/etc"], 126, "permission denied"),
        (["sh", "-c", "kill -9 $$"], 137, ""),
    ],
)
def test_exit_codes(
    daemon: Node, container_id: str, command: list[str], code: int, message: str
) -> None:
    """The CLI passes them on, and 126 and 127 come with the runtime's message."""
    result = daemon.docker("exec", container_id, *command, check=False)

    assert result.returncode == code
    assert message in result.stderr + result.stdout


def test_exec_env_user_and_workdir(daemon: Node, container_id: str) -> None:
    """The command gets the container's environment and its own variables."""
    result = daemon.docker(
        "exec", "-e", "OWN=x", "-u", "1000:1001", "-w", "/tmp", container_id,
        "sh", "-c", "echo $FROM $OWN $(id -u):$(id -g) $(pwd)",
    )  # fmt: skip

    assert result.stdout == "container x 1000:1001 /tmp\n"


def test_unknown_user_is_an_error(daemon: Node, container_id: str) -> None:
    """The message is Docker's."""
    result = daemon.docker("exec", "-u", "nobodyhere", container_id, "true", check=False)

    assert result.returncode != 0
    assert "unable to find user nobodyhere" in result.stderr + result.stdout


def test_privileged_exec_has_all_capabilities(daemon: Node, container_id: str) -> None:
    """A plain exec has no more capabilities than its container."""
    script = "grep CapEff /proc/self/status"

    plain = daemon.docker("exec", container_id, "sh", "-c", script).stdout.split()[1]
    privileged = daemon.docker(
        "exec", "--privileged", container_id, "sh", "-c", script
    ).stdout.split()[1]

    assert int(plain, 16) & int(privileged, 16) == int(plain, 16)
    assert int(plain, 16) < int(privileged, 16)


def test_exec_stdin_is_delivered_until_eof(daemon: Node, container_id: str) -> None:
    data = bytes(range(256)) * 4096

    result = subprocess.run(
        ["docker", "-H", daemon.url, "exec", "-i", container_id, "cat"],
        input=data, capture_output=True, timeout=60, check=True,
    )  # fmt: skip

    assert result.stdout == data


@pytest.mark.parametrize("arguments", [["exec", "-i", "io-box"], ["run", "--rm", "-i", "busybox"]])
def test_exec_that_ignores_stdin_still_returns_output_and_exit_code(
    daemon: Node, container_id: str, arguments: list[str]
) -> None:
    """An example is `generate | docker exec -i … head -n 1`."""
    for _ in range(5):
        result = subprocess.run(
            ["docker", "-H", daemon.url, *arguments, "sh", "-c", "echo result; exit 3"],
            input=bytes(4_000_000), capture_output=True, timeout=60, check=False,
        )  # fmt: skip

        assert (result.returncode, result.stdout, result.stderr) == (3, b"result\n", b"")


def test_detached_exec_keeps_running_and_can_be_inspected(daemon: Node, container_id: str) -> None:
    api = daemon.api().api
    created = api.exec_create(container_id, ["sh", "-c", "sleep 0.2; exit 5"])

    api.exec_start(created["Id"], detach=True)

    assert api.exec_inspect(created["Id"])["Running"]
    wait_until(lambda: api.exec_inspect(created["Id"])["ExitCode"] == 5, "the exit code")
    assert not api.exec_inspect(created["Id"])["Running"]


def test_console_size_applies_from_the_start(daemon: Node, container_id: str) -> None:
    """`ConsoleSize` was added in API 1.42."""
    request = {"Cmd": ["stty", "size"], "AttachStdin": True, "AttachStdout": True, "Tty": True}
    exec_id = daemon.api().api.exec_create(container_id, request["Cmd"], stdin=True, tty=True)["Id"]

    client = HijackedClient(
        daemon.socket, f"/v1.47/exec/{exec_id}/start", {"Tty": True, "ConsoleSize": [33, 77]}
    )

    assert client.read_all().strip() == b"33 77"
    client.close()


def test_stdin_sent_before_the_response_reaches_the_command(
    daemon: Node, container_id: str
) -> None:
    exec_id = daemon.api().api.exec_create(container_id, ["cat"], stdin=True)["Id"]

    client = HijackedClient(
        daemon.socket, f"/v1.47/exec/{exec_id}/start", {"Detach": False}, early=b"early"
    )
    client.end_input()

    assert b"early" in client.read_all()
    client.close()


def test_client_disconnect_leaves_the_exec_running(daemon: Node, container_id: str) -> None:
    """Docker behaves the same way."""
    api = daemon.api().api
    exec_id = api.exec_create(container_id, ["sh", "-c", "echo up; sleep 60"])["Id"]
    client = HijackedClient(daemon.socket, f"/v1.47/exec/{exec_id}/start", {})
    client.read_until(b"up\n")

    client.close()

    assert api.exec_inspect(exec_id)["Running"]


def test_second_exec_start_gets_409(daemon: Node, container_id: str) -> None:
    exec_id = daemon.api().api.exec_create(container_id, ["sleep", "60"])["Id"]
    daemon.api().api.exec_start(exec_id, detach=True)

    client = HijackedClient(daemon.socket, f"/v1.47/exec/{exec_id}/start", {})

    assert client.status.startswith("HTTP/1.1 409")
    client.close()


def test_top_lists_only_the_container_processes(daemon: Node, container_id: str) -> None:
    """The columns are those of `ps`."""
    # A container is reported as started shortly before the runtime execs its command.
    wait_until(lambda: "sleep" in daemon.docker("top", container_id).stdout, "the command to run")
    default = daemon.docker("top", container_id).stdout.splitlines()
    custom = daemon.docker("top", container_id, "-o", "pid,comm").stdout.splitlines()

    assert [line.split()[-2:] for line in default[1:]] == [["sleep", "300"]]
    assert custom[0].split() == ["PID", "COMMAND"]
    assert [line.split()[1] for line in custom[1:]] == ["sleep"]


@pytest.mark.parametrize("arguments", [["exec", "io-off", "true"], ["top", "io-off"]])
def test_exec_and_top_on_a_stopped_container_are_refused(
    daemon: Node, arguments: list[str]
) -> None:
    """The message is Docker's."""
    daemon.docker("create", "--name", "io-off", "busybox", "true")

    refused = daemon.docker(*arguments, check=False)

    assert refused.returncode == 1
    assert "is not running" in refused.stderr
