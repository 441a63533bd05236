"""SIGKILL of a container's monitor stops the container, and all APIs report it consistently."""

from __future__ import annotations

import json
import os
import signal
import subprocess
from pathlib import Path

import pytest

from engine.runtime.adapters.pidfd import start_time
from tests.integration.node.node import Node
from tests.support.waiting import wait_until

_COUNT = "i=0; while :; do i=$((i+1)); echo $i; usleep 1000; done"


def _run(node: Node) -> tuple[str, int]:
    """Start a container that prints a counter; return its id and pid."""
    ref = node.docker("run", "-d", "busybox", "sh", "-c", _COUNT).stdout.strip()
    wait_until(lambda: node.docker("logs", ref).stdout.count("\n") > 10, "output")
    return ref, int(node.docker("inspect", "-f", "{{.State.Pid}}", ref).stdout)


def _kill_monitor(directory: Path) -> None:
    os.kill(json.loads((directory / "monitor.json").read_bytes())["monitor_pid"], signal.SIGKILL)


@pytest.mark.parametrize("paused", [False, True])
def test_container_exits_with_137_and_can_start_again(daemon: Node, *, paused: bool) -> None:
    """As in Docker, no process survives, and the log has all that attached clients received."""
    ref, process = _run(daemon)
    attached = subprocess.Popen(
        ["docker", "-H", daemon.url, "attach", "--no-stdin", ref], stdout=subprocess.PIPE, bufsize=0
    )
    assert attached.stdout is not None
    received = attached.stdout.readline()
    if paused:
        daemon.docker("pause", ref)

    _kill_monitor(daemon.root / "exec" / "containers" / ref)

    assert daemon.docker("wait", ref).stdout == "137\n"
    assert start_time(process) is None
    received += attached.communicate(timeout=30)[0]
    assert attached.returncode == 137
    lines = daemon.docker("logs", ref).stdout
    assert lines.split() == [str(n + 1) for n in range(lines.count("\n"))]
    assert received.decode() in lines
    assert "exited 137" in daemon.docker(
        "inspect", "-f", "{{.State.Status}} {{.State.ExitCode}}", ref
    ).stdout  # fmt: skip
    daemon.docker("start", ref)


def test_exec_exits_with_137_and_its_container_keeps_running(daemon: Node) -> None:
    """Each exec has its own monitor."""
    ref, process = _run(daemon)
    command = subprocess.Popen(
        ["docker", "-H", daemon.url, "exec", ref, "sh", "-c", "echo $$; exec sleep 1000"],
        stdout=subprocess.PIPE,
    )
    assert command.stdout is not None
    pid = command.stdout.readline().decode().strip()
    cmdline = Path("/proc", str(process), "root", "proc", pid, "cmdline")
    wait_until(lambda: b"1000" in cmdline.read_bytes(), "the command")
    (directory,) = (daemon.root / "exec" / "containers" / ref / "exec").iterdir()

    _kill_monitor(directory)

    assert command.wait(30) == 137
    wait_until(lambda: not cmdline.exists() or not cmdline.read_bytes(), "the command to exit")
    assert start_time(process)


def test_monitor_killed_with_the_daemon_is_detected_at_the_next_start(
    killable_daemon: Node,
) -> None:
    """The container keeps running until then, and must be killed at startup."""
    ref, process = _run(killable_daemon)
    killable_daemon.kill()
    _kill_monitor(killable_daemon.root / "exec" / "containers" / ref)

    killable_daemon.start()

    assert killable_daemon.docker("wait", ref).stdout == "137\n"
    assert start_time(process) is None
