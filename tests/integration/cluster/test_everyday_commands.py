"""The commands that `skep` shares with `docker`, side by side on real nodes."""

from __future__ import annotations

import json
import os
import pty
import re
import select
import shlex
import signal
import subprocess
import sys
import termios
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.integration.cluster.host import Host
from tests.integration.cluster.hosts import Cluster
from tests.integration.cluster.services import running_tasks
from tests.manual import shell
from tests.manual.pages import example
from tests.support.waiting import wait_until

STACK = """
x-common: &common {image: busybox, stop_signal: KILL, command: [sleep, "1000"]}
services:
  web:
    <<: *common
    command: [sh, -c, 'echo out; echo err >&2; exec sleep 1000']
    secrets: [key]
    configs: [key]
    deploy: {replicas: 2, update_config: {monitor: 100ms}, placement: {max_replicas_per_node: 2}}
  db:
    <<: *common
    volumes: ["data:/data"]
    deploy: {update_config: {monitor: 100ms}}
  agent:
    <<: *common
    deploy: {mode: global, update_config: {monitor: 100ms}}
  migrate:
    <<: *common
    command: ["true"]
    deploy: {mode: replicated-job}
volumes: {data: {}}
secrets: {key: {file: shop.yml}}
configs: {key: {file: shop.yml}}
"""
_AGE = re.compile(r"(less than a second|\d+ (second|minute)s?|about a minute) ago", re.IGNORECASE)


class Terminal:
    """A `skep` command on a pseudo-terminal."""

    def __init__(self, process: subprocess.Popen[bytes], descriptor: int) -> None:
        self.process, self.descriptor, self.output = process, descriptor, ""

    def read_until(self, text: str) -> None:
        while text not in self.output:
            assert select.select([self.descriptor], [], [], 60)[0], self.output
            self.output += os.read(self.descriptor, 4096).decode()


@contextmanager
def open_terminal(manager: Host, *words: str) -> Iterator[Terminal]:
    ours, theirs = pty.openpty()
    termios.tcsetwinsize(ours, (30, 100))
    command = [sys.executable, "-m", "agent", "-H", manager.url, *words]
    env = {**os.environ, "TERM": "xterm", "NO_COLOR": "1"}
    process = subprocess.Popen(command, stdin=theirs, stdout=theirs, stderr=theirs, env=env)
    os.close(theirs)
    try:
        yield Terminal(process, ours)
    finally:
        process.kill()
        process.wait()
        os.close(ours)


def run(manager: Host, *words: str, stdin: bytes = b"") -> tuple[int, bytes, bytes]:
    command = [sys.executable, "-m", "agent", "-H", manager.url, *words]
    result = subprocess.run(command, input=stdin, capture_output=True, timeout=120, check=False)
    return result.returncode, result.stdout, result.stderr


def normalize(output: str) -> list[object]:
    """Parse the lines of a listing, without ages and padding."""
    lines = _AGE.sub("AGE", output).splitlines()
    return [json.loads(line) if line.startswith("{") else line.split() for line in lines]


@pytest.fixture(scope="module")
def manager(swarm: Cluster, tmp_path_factory: pytest.TempPathFactory) -> Host:
    """Provide the manager, once a deploy on a terminal has shown all services as ready."""
    file = tmp_path_factory.mktemp("shop") / "shop.yml"
    file.write_text(STACK)
    with open_terminal(swarm[0], "stack", "deploy", "-c", str(file), "shop") as terminal:
        terminal.read_until("Revision 1 of stack shop is deployed.")
    table = terminal.output.rpartition("\x1b[J")[2].splitlines()[:5]
    assert [line.split()[1] for line in table] == ["STATE", *["ready"] * 4]
    return swarm[0]


@pytest.mark.parametrize(
    "line",
    [
        "service ls",
        "service ls --format json -f mode=global",
        "service ps --no-trunc shop_web shop_migrate",
        "service ps -q -f node=self shop_agent missing",
        "stack ps shop",
        "stack ps --format json --no-resolve shop",
        "stack ps missing",
        "stack services -q shop",
        "node ls",
        "node ls --format json",
        "secret ls --format json",
        "secret ls --format '{{.Label \"com.docker.stack.namespace\"}}'",
        "config ls",
        "service logs -t shop_web",
        "service logs --raw shop_web",
        "exec -u 5 -w /etc -e A=b shop_web.2 env",
        "exec shop_web.2 missing",
    ],
)
def test_output_and_exit_code_are_those_of_docker(manager: Host, line: str) -> None:
    words = shlex.split(line)
    expected = manager.docker(*words, check=False)

    exit_code, output, _ = run(manager, *words)

    assert (exit_code, normalize(output.decode())) == (
        expected.returncode,
        normalize(expected.stdout),
    )


def test_exec_in_a_service_passes_bytes_and_the_exit_code(manager: Host) -> None:
    data, script = os.urandom(1 << 20), "cat; echo err >&2; exit 7"

    result = run(manager, "exec", "-i", "shop_web", "sh", "-c", script, stdin=data)

    assert result == (7, data, b"err\n")


def test_exec_on_another_node_follows_the_terminals_size(manager: Host) -> None:
    own_id = manager.info()["NodeID"]
    task = next(t for t in running_tasks(manager, "shop_agent") if t["NodeID"] != own_id)
    script = """stty size; until [ "$(stty size)" = "40 90" ]; do usleep 50000; done
        echo resized; read code; exit $code"""

    with open_terminal(manager, "exec", "-it", task["ID"], "sh", "-c", script) as terminal:
        terminal.read_until("30 100")
        termios.tcsetwinsize(terminal.descriptor, (40, 90))
        terminal.process.send_signal(signal.SIGWINCH)
        terminal.read_until("resized")
        os.write(terminal.descriptor, b"9\r")

        assert terminal.process.wait(60) == 9
        assert termios.tcgetattr(terminal.descriptor)[3] & termios.ECHO


def test_daily_verbs_take_the_files_service_names(
    manager: Host, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "compose.yaml").write_text(f"name: shop{STACK}")  # without the secret's file
    monkeypatch.chdir(tmp_path)

    assert run(manager, "exec", "db.1", "touch", "/data/row") == (0, b"", b"")
    assert run(manager, "run", "db", "sh", "-c", "ls /data; exit 7")[:2] == (7, b"row\n")
    assert run(manager, "logs", "--tail=1", "--format={{.Service}}", "web")[:2] == (
        0,
        b"shop_web\n",
    )
    with open_terminal(manager, "logs", "-f", "--tail=1", "web") as terminal:
        terminal.read_until(" | ")
        assert run(manager, "exec", "web", "sh", "-c", "echo later >/proc/1/fd/1")[0] == 0
        terminal.read_until("later")
        assert terminal.output.count(" | ") == 2
    with open_terminal(manager, "status") as terminal:
        terminal.read_until("Nodes: 3.")
        assert terminal.output.startswith("Revision 1 of stack shop is deployed.")


def test_manual_scales_a_service_and_removes_its_stack(manager: Host, swarm: Cluster) -> None:
    output = shell.run(manager, example("cli.md", "everyday"))

    assert [host.docker("ps", "-q").stdout for host in swarm] == [""] * 3
    assert "shop_web: 3 of 3 tasks run; converged" in output
    assert re.search(r"Keeping volume shop_data on (host\d)\nKeeping claim shop_data on \1", output)
    assert (manager.get("/services"), manager.get("/configs")) == ([], [])
    assert run(manager, "secret", "rm", "shop_key", "api-key")[:2] == (1, b"api-key\n")
    wait_until(lambda: "shop" not in manager.docker("network", "ls").stdout, "the network to go")
