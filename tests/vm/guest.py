"""Commands against a daemon in the virtual machine."""

import os
import subprocess
import sys
from pathlib import Path

from tests.integration.node.node import Node
from tests.support.waiting import wait_until


def shell(node: Node, commands: str) -> str:
    """Run commands in the daemon's directory, with `docker` and `skep` pointing at the daemon."""
    path = f"{Path(sys.executable).parent}:{os.environ['PATH']}"
    result = subprocess.run(
        ["bash", "-ec", commands],
        cwd=node.root,
        env={**os.environ, "PATH": path, "DOCKER_HOST": node.url},
        capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout.replace("\0", "").strip()


def run(node: Node, options: str, script: str) -> str:
    """Run a script in a new container; return its output and errors, even if it fails."""
    result = node.docker(
        "run", "--rm", *options.split(), "busybox", "sh", "-c", script, check=False
    )
    return (result.stdout + result.stderr).replace("\0", "").strip()


def start(node: Node, options: str = "") -> str:
    """Start an idle container, and return its id."""
    return shell(node, f"docker run -d {options} busybox sleep 9999")


def inspect(node: Node, container_id: str) -> dict:
    """Inspect a container without the CLI, whose start is slow in an emulated machine."""
    return node.api().api.inspect_container(container_id)


def read_proc(node: Node, container_id: str, name: str) -> str:
    """Return a file in /proc of a container's first process."""
    pid = inspect(node, container_id)["State"]["Pid"]
    return Path(f"/proc/{pid}/{name}").read_text().strip("\0\n")


def await_tasks(node: Node, service: str, count: int = 1) -> list[str]:
    """Wait until a service has this many running containers, and return their ids."""
    api, filters = node.api().api, {"label": f"com.docker.swarm.service.name={service}"}
    wait_until(lambda: len(api.containers(filters=filters)) == count, f"the tasks of {service}")
    return [container["Id"] for container in api.containers(filters=filters)]


def init_swarm(node: Node) -> None:
    """Create a swarm. The manager has 60 s to start, so its files are first read into the cache."""
    subprocess.run([sys.executable, "-c", "import manager.wiring"], check=True)
    node.docker("swarm", "init", "--advertise-addr", "127.0.0.1")
