"""The docker command reaches a task on a worker through a follower, as tasks.md describes."""

from __future__ import annotations

import os
import pty
import re
import select
import signal
import socket
import struct
import subprocess
import sys
import termios
from collections.abc import Iterator
from contextlib import AbstractContextManager, contextmanager
from pathlib import Path
from typing import IO, Any

import pytest

from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.lan import descendants, kill_all
from tests.integration.cluster.services import create_service, wait_for_tasks
from tests.integration.cluster.swarm import leader_of, wait_for_managers
from tests.manual import shell
from tests.manual.pages import example
from tests.manual.project import Project
from tests.support.waiting import TIMEOUT_SCALE, wait_until

MANAGERS = 2
HEARTBEAT = "1m"  # a restart of the worker's daemon must not move its task
TIMEOUT_S = 60 * TIMEOUT_SCALE
# Port 81 counts its input, and port 82 sends without end. The shell prints a line each second.
SERVER = """
nc -ll -p 81 -e wc -c & nc -ll -p 82 -e cat /dev/zero &
until [ $(netstat -ltn | grep -c ':8[12] ') = 2 ]; do usleep 10000; done
trap 'echo signalled' USR1
while :; do echo tick; sleep 1 & wait $!; done
"""

Background = AbstractContextManager[subprocess.Popen[bytes]]


@pytest.fixture(scope="module")
def task(swarm: Cluster) -> dict[str, Any]:
    """Provide the only task of the service `web`, which runs on the worker."""
    on_worker = ("--constraint", "node.role==worker")
    create_service(swarm[0], "web", *on_worker, "busybox", "sh", "-c", SERVER)
    wait_for_tasks(swarm[0], "web", 1)
    wait_until(lambda: "tick" in swarm[0].docker("logs", "web.1").stdout, "the task's servers")
    return wait_for_tasks(swarm[1], "web", 1)[0]


@pytest.fixture
def follower(swarm: Cluster, task: dict[str, Any]) -> Host:
    """Provide the manager that is not the leader."""
    return swarm[1] if leader_of(swarm[:2]) is swarm[0] else swarm[0]


@contextmanager
def start(*command: str, **options: Any) -> Iterator[subprocess.Popen[bytes]]:
    """Run a command in the background, with unbuffered pipes unless `options` differ."""
    pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
    with subprocess.Popen(command, bufsize=0, **{**pipes, **options}) as process:
        try:
            yield process
        finally:
            process.kill()


def start_docker(host: Host, *args: str, **options: Any) -> Background:
    return start("docker", "-H", host.url, *args, **options)


def start_port_forward(host: Host, *args: str) -> Background:
    command = (sys.executable, "-m", "skep", "port-forward", "--address", "127.0.0.1")
    return start(*command, "-H", host.url, *args)


def read_local_ports(port_forward: subprocess.Popen[bytes], last_port: int) -> list[int]:
    output = read_until(port_forward.stdout, b":%d\n" % last_port)
    return [int(port) for port in re.findall(rb":(\d+) ->", output)]


def connect(port: int) -> socket.socket:
    return socket.create_connection(("127.0.0.1", port), TIMEOUT_S)


def read_to_end(connection: socket.socket) -> bytes:
    return b"".join(iter(lambda: connection.recv(1 << 20), b""))


def read_until(file: IO[bytes] | None, text: bytes) -> bytes:
    assert file is not None
    output = b""
    while text not in output:
        assert select.select([file], [], [], TIMEOUT_S)[0], f"no {text!r} in {output!r}"
        data = os.read(file.fileno(), 65536)
        assert data, f"no {text!r} in {output!r}"
        output += data
    return output


def container_id(task: dict[str, Any]) -> str:
    return str(task["Status"]["ContainerStatus"]["ContainerID"])


def test_every_kind_of_reference_finds_the_task(follower: Host, task: dict[str, Any]) -> None:
    full_id = container_id(task)
    refs = ["web.1", f"web.1.{task['ID']}", task["ID"], task["ID"][:8], full_id, full_id[:12]]

    hostnames = [follower.docker("exec", ref, "hostname").stdout.strip() for ref in refs]

    assert hostnames == [full_id[:12]] * len(refs)


def test_exec_ends_with_its_input_and_keeps_all_output_and_the_exit_code(follower: Host) -> None:
    text = "".join(f"{number}\n" for number in range(1_000_000))
    command = ("exec", "-i", "web.1", "sh", "-c", "cat; echo done >&2; exit 7")

    result = follower.docker(*command, stdin=text.encode(), check=False)

    assert (result.returncode, result.stderr, result.stdout == text) == (7, "done\n", True)


def test_exec_has_a_terminal_that_follows_its_size(follower: Host) -> None:
    script = """for rows in 30 41; do
        until [ "$(stty size)" = "$rows 90" ]; do usleep 20000; done; echo is$rows
    done"""
    primary, secondary = pty.openpty()
    termios.tcsetwinsize(primary, (30, 90))
    with (
        open(primary, "rb", buffering=0) as screen,
        open(secondary, "r+b", buffering=0) as terminal,
        start_docker(
            follower, "exec", "-it", "web.1", "sh", "-c", script, stdin=terminal, stdout=terminal
        ) as process,
    ):
        read_until(screen, b"is30")
        termios.tcsetwinsize(primary, (41, 90))
        wait_until(
            lambda: process.send_signal(signal.SIGWINCH) or process.poll() is not None, "the resize"
        )

        read_until(screen, b"is41")
        assert process.returncode == 0


def test_detached_exec_runs(follower: Host) -> None:
    follower.docker("exec", "-d", "web.1", "touch", "/detached")

    follower.docker("exec", "web.1", "sh", "-c", "until [ -e /detached ]; do usleep 10000; done")


def test_exec_id_leads_to_its_node_through_any_manager(swarm: Cluster, follower: Host) -> None:
    first, second = (host.api().api for host in swarm[:2])
    exec_id = first.exec_create("web.1", ["sh", "-c", "echo hi; exit 3"])["Id"]

    assert second.exec_start(exec_id) == b"hi\n"
    assert first.exec_inspect(exec_id)["ExitCode"] == 3


def test_logs_top_and_stats(follower: Host, task: dict[str, Any]) -> None:
    assert follower.docker("logs", task["ID"]).stdout.startswith("tick\n")
    assert "nc -ll" in follower.docker("top", "web.1").stdout
    assert int(follower.docker("stats", "--no-stream", "--format", "{{.PIDs}}", "web.1").stdout) > 1


def test_cp_in_both_directions(follower: Host, tmp_path: Path) -> None:
    content = os.urandom(20 << 20)
    (tmp_path / "sent").write_bytes(content)

    follower.docker("cp", str(tmp_path / "sent"), "web.1:/file")
    follower.docker("cp", "web.1:/file", str(tmp_path / "received"))
    refused = follower.docker("cp", str(tmp_path / "sent"), "web.1:/no/such/", check=False)

    assert (tmp_path / "received").read_bytes() == content
    assert refused.returncode == 1


def test_attach_shows_output_and_forwards_signals(follower: Host) -> None:
    with start_docker(follower, "attach", "--no-stdin", "web.1") as process:
        read_until(process.stdout, b"tick")

        process.send_signal(signal.SIGUSR1)

        read_until(process.stdout, b"signalled")


def test_inspect_of_a_task_id_still_has_the_fields_of_the_task(
    follower: Host, task: dict[str, Any]
) -> None:
    def inspect(template: str, ref: str) -> str:
        return follower.docker("inspect", "-f", template, ref).stdout.strip()

    assert inspect("{{.Id}} {{.State.Status}}", "web.1") == f"{container_id(task)} running"
    assert inspect("{{.Status.ContainerStatus.ContainerID}}", task["ID"]) == container_id(task)
    assert inspect("{{.ID}}", task["ID"]) == task["ID"]
    assert inspect("{{.Spec.Name}}", "web") == "web"


def test_other_operations_stay_local(swarm: Cluster, follower: Host) -> None:
    assert follower.docker("ps", "-aq").stdout == ""
    for command in ("stop", "kill", "rm", "diff"):
        assert "No such container" in follower.docker(command, "web.1", check=False).stderr
    for host, ref in ((follower, "web.2"), (follower, "nothing"), (swarm[2], "web.1")):
        result = host.docker("exec", ref, "true", check=False)
        assert result.stderr.endswith(f"No such container: {ref}\n")
    assert follower.docker("exec", "web", "true", check=False).stderr.endswith("as in web.1\n")


def test_local_container_wins(follower: Host) -> None:
    local_id = follower.docker("create", "--name", "web.1", "busybox", "true").stdout.strip()
    try:
        assert follower.inspect("web.1")["Id"] == local_id
    finally:
        follower.docker("rm", local_id)


def test_local_container_that_was_just_auto_removed_still_gives_its_exit_code(
    follower: Host,
) -> None:
    local_id = follower.docker("create", "--rm", "busybox", "sh", "-c", "exit 3").stdout.strip()
    follower.docker("start", local_id)  # unlike `run`, this does not await the removal
    wait_until(lambda: not follower.docker("ps", "-aq").stdout, "the removal")

    assert follower.docker("wait", local_id).stdout == "3\n"


def test_refused_upgrade_reaches_nothing_more(follower: Host, task: dict[str, Any]) -> None:
    upgrade = "Host: x\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n"
    with socket.socket(socket.AF_UNIX) as client:
        client.settimeout(TIMEOUT_S)
        client.connect(str(follower.socket))

        client.sendall(
            f"POST /containers/web.1/attach?detachKeys=bad-key HTTP/1.1\r\n{upgrade}"
            "GET /containers/json HTTP/1.1\r\nHost: x\r\n\r\n".encode()
        )
        response = read_to_end(client)

    assert response.startswith(b"HTTP/1.1 400 ")
    assert response.count(b"HTTP/1.1") == 1


def test_forwarded_connection_that_is_unread_reset_or_refused_stalls_no_other(
    follower: Host,
) -> None:
    with start_port_forward(follower, "web", ":81", "0:82", ":83") as port_forward:
        counter, endless, closed = read_local_ports(port_forward, 83)
        with connect(endless) as unread, connect(endless) as reset:
            assert unread.recv(1) == reset.recv(1) == b"\0"
            reset.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            reset.close()
            with pytest.raises(ConnectionResetError), connect(closed) as refused:
                refused.recv(1)

            with connect(counter) as connection:
                connection.sendall(bytes(30_000_000))
                connection.shutdown(socket.SHUT_WR)

                assert read_to_end(connection) == b"30000000\n"
        assert b"cannot connect to port 83" in read_until(port_forward.stderr, b"\n")
    wait_until(
        lambda: "\ncat" not in follower.docker("exec", "web.1", "ps", "-o", "args").stdout,
        "the task's ends of the connections to close",
    )


def start_run(host: Host, *args: str, **options: Any) -> Background:
    return start(sys.executable, "-m", "skep", "-H", host.url, "run", *args, **options)


def run(host: Host, *args: str, stdin: bytes = b"") -> tuple[int, bytes, str]:
    """Return the exit code, the output and the errors of `skep run`."""
    with start_run(host, *args) as process:
        output, errors = process.communicate(stdin, TIMEOUT_S)
    return process.returncode, output, errors.decode()


def wait_until_only_the_replica_is_left(worker: Host) -> None:
    wait_until(
        lambda: len(worker.docker("ps", "-aq", "-f", "name=^web.").stdout.split()) == 1,
        "the removal of the one-off tasks",
        60,
    )


def test_run_pipes_all_data_and_ends_with_the_exit_code(swarm: Cluster, follower: Host) -> None:
    data = os.urandom(5 << 20)
    script = 'echo "$A $(id -u) $PWD" >&2; cat; exit 7'
    flags = ("-e", "A={{.x}}", "-u", "12", "-w", "/bin")

    code, output, errors = run(follower, *flags, "web", "sh", "-c", script, stdin=data)

    assert (code, errors, output == data) == (7, "{{.x}} 12 /bin\n", True)
    wait_until_only_the_replica_is_left(swarm[2])


def test_run_tells_its_own_failures_from_those_of_the_command(follower: Host) -> None:
    commands = [("-x", "web"), ("nothing", "true"), ("web",), ("web", "/etc/hosts"), ("web", "x")]

    assert [run(follower, *command)[0] for command in commands] == [125, 125, 125, 126, 127]


def test_run_has_a_terminal_with_its_size_and_ctrl_c(follower: Host) -> None:
    script = """stty size; until [ "$(stty size)" = "41 90" ]; do usleep 20000; done
        exec awk 'BEGIN { print "resized"; fflush(); getline }'"""
    primary, secondary = pty.openpty()
    termios.tcsetwinsize(primary, (30, 90))
    settings = termios.tcgetattr(secondary)
    with (
        open(primary, "r+b", buffering=0) as screen,
        open(secondary, "r+b", buffering=0) as terminal,
        start_run(follower, "web", "sh", "-c", script, stdin=terminal, stdout=terminal) as process,
    ):
        read_until(screen, b"30 90")
        termios.tcsetwinsize(primary, (41, 90))
        process.send_signal(signal.SIGWINCH)
        read_until(screen, b"resized")
        screen.write(b"\x03")

        assert (process.wait(TIMEOUT_S), termios.tcgetattr(terminal)) == (130, settings)


def test_run_passes_an_interrupt_on_and_cleans_up_when_terminated(
    swarm: Cluster, follower: Host
) -> None:
    script = "trap 'echo caught' INT; echo up; while :; do usleep 50000; done"
    with start_run(follower, "web", "sh", "-c", script) as process:
        read_until(process.stdout, b"up\n")
        process.send_signal(signal.SIGINT)
        read_until(process.stdout, b"caught\n")
        process.terminate()

        assert process.wait(TIMEOUT_S) == 143
    wait_until_only_the_replica_is_left(swarm[2])


def test_run_examples_of_the_manual(follower: Host) -> None:
    with Project(follower, example("run-jobs.md", "compose.yaml")) as project:
        project.run("skep deploy; skep service scale notes_app=0")
        note = project.run(example("run-jobs.md", "run"))
        report = project.run(example("run-jobs.md", "run-job"))
        failure = "sh -c 'echo no >&2; exit 3'"
        follower.docker("service", "update", "-d", "--args", failure, "notes_report")

        code, output, errors = run(follower, "notes_report")

    assert (note.splitlines()[-1], report.splitlines()[-1]) == ("hello", "done")
    assert (code, output, errors.splitlines()[0]) == (3, b"", "no")


def test_examples_of_the_manual(follower: Host) -> None:
    server = "echo hello > index.html; httpd -f -vv -p 127.0.0.1:80"
    flags = "--replicas=2", "--constraint=node.role==worker", "--stop-grace-period=0s"
    follower.docker("service", "create", "--name=shop_web", *flags, "busybox", "sh", "-c", server)
    shell.run(follower, example("debug-a-task.md", "commands"))
    with shell.start(follower, example("debug-a-task.md", "port-forward")) as port_forward:
        try:
            assert port_forward.stdout is not None
            assert port_forward.stdout.readline().startswith("Forwarding from 127.0.0.1:8080 -> ")
            page = shell.run(follower, "busybox wget -qO- http://127.0.0.1:8080/copy.html")

            follower.docker("service", "rm", "shop_web")

            assert (page, "has stopped" in shell.finish(port_forward, 1)) == ("hello\n", True)
        finally:
            kill_all(descendants([port_forward.pid]))


def test_stream_outlasts_the_leader(swarm: Cluster, follower: Host) -> None:
    leader = swarm[1] if follower is swarm[0] else swarm[0]
    with start_docker(follower, "exec", "-i", "web.1", "sh", "-c", "echo up; cat; exit 5") as cat:
        read_until(cat.stdout, b"up\n")
        leader.freeze()
        try:
            missing = follower.docker("container", "inspect", "0123456789ab", check=False)
            output, _ = cat.communicate(b"still here\n", TIMEOUT_S)
        finally:
            leader.thaw()

    assert (cat.returncode, output) == (5, b"still here\n")
    assert "No such container" in missing.stderr
    wait_for_managers(follower, 2)


@pytest.mark.parametrize("fault", ["manager", "network", "daemon"])
def test_broken_streams_end_with_an_error(swarm: Cluster, follower: Host, fault: str) -> None:
    worker = swarm[2]

    def is_reachable() -> bool:
        return follower.docker("exec", "web.1", "true", check=False).returncode == 0

    wait_until(is_reachable, "a tunnel", 60)
    follower.docker("exec", "web.1", "truncate", "-s", "1G", "/large")
    script = ("web.1", "sh", "-c", "echo tick; sleep 60")
    with (
        start_docker(follower, "exec", *script) as plain_exec,
        start_docker(follower, "exec", "-t", *script) as terminal_exec,
        start_run(follower, "web", "sh", "-c", "echo tick; cat") as one_off,
        start_docker(follower, "logs", "-f", "web.1") as logs,
        start_docker(follower, "attach", "--no-stdin", "web.1") as attach,
        start_docker(follower, "cp", "web.1:/large", "-") as cp,
        start_port_forward(follower, "web.1", ":82") as port_forward,
        connect(*read_local_ports(port_forward, 82)) as forwarded,
    ):
        processes = [plain_exec, terminal_exec, one_off, logs, attach, cp]
        for process in processes:
            read_until(process.stdout, b"large" if process is cp else b"tick")
        forwarded.recv(1)
        processes.append(port_forward)

        if fault == "manager":
            follower.kill_manager()
        elif fault == "network":
            worker.network.partition(worker.number)
        else:
            worker.stop()
        errors = [process.communicate(timeout=TIMEOUT_S)[1].decode() for process in processes]
        with pytest.raises(ConnectionResetError):
            read_to_end(forwarded)
    worker.network.heal()
    worker.revive()

    assert 0 not in [process.returncode for process in processes], errors
    assert "its outcome is unknown" in errors[2]
    if fault != "manager":
        assert f"the connection to node {worker.hostname} was lost" in errors[0]
    wait_until(is_reachable, "a new tunnel", 60)
