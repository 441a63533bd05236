"""`docker update` of the limits of real containers."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from engine.runtime.adapters.stats_files import parse_counter_paths
from tests.integration.node.node import Node

SLEEPER = ("busybox", "sleep", "1000")


def limits_of(daemon: Node, ref: str) -> dict[str, str]:
    """Return the memory and pids limits in the container's cgroup."""
    container = daemon.inspect(ref)
    state: Any = container["State"]
    membership = Path(f"/proc/{state['Pid']}/cgroup").read_text()
    files = parse_counter_paths(membership, str(container["Id"]))
    memory = files.get("memory.limit_in_bytes") or files["memory.max"]
    return {
        "memory": memory.read_text().strip(),
        "pids": files["pids.max"].read_text().strip(),
    }


def test_update_changes_a_running_container_immediately(daemon: Node) -> None:
    """The cgroup and the record both change, and unspecified limits stay."""
    daemon.docker("run", "-d", "--name", "it", "-m", "32m", "--pids-limit", "20", *SLEEPER)

    daemon.docker("update", "-m", "48m", "--memory-swap", "-1", "it")
    after = limits_of(daemon, "it")
    daemon.docker("update", "--pids-limit", "-1", "it")

    assert after == {"memory": str(48 << 20), "pids": "20"}
    assert limits_of(daemon, "it")["pids"] == "max"
    host: Any = daemon.inspect("it")["HostConfig"]
    assert host["Memory"] == 48 << 20


def test_stopped_container_starts_with_its_new_limits(daemon: Node) -> None:
    """The restart policy is updated too."""
    daemon.docker("create", "--name", "it", *SLEEPER)

    daemon.docker("update", "--pids-limit", "33", "--restart", "unless-stopped", "it")
    daemon.docker("start", "it")

    assert limits_of(daemon, "it")["pids"] == "33"
    host: Any = daemon.inspect("it")["HostConfig"]
    assert host["RestartPolicy"]["Name"] == "unless-stopped"


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (("-m", "1m"), "Minimum memory limit allowed is 6MB"),
        (("-m", "128m"), "already set memoryswap limit"),
        (("--cpus", "999"), "Range of CPUs is from 0.01 to"),
        (("--cpuset-cpus", "900"), "Requested CPUs are not available"),
        (("--restart", "sometimes"), "restart policy"),
    ],
)
def test_refused_update_changes_nothing(
    daemon: Node, arguments: tuple[str, ...], message: str
) -> None:
    """Neither the record nor the cgroup changes."""
    daemon.docker("run", "-d", "--name", "it", "-m", "32m", *SLEEPER)
    before = daemon.inspect("it")["HostConfig"]

    refused = daemon.docker("update", *arguments, "it", check=False)

    assert message in refused.stderr
    assert daemon.inspect("it")["HostConfig"] == before
    assert limits_of(daemon, "it")["memory"] == str(32 << 20)
