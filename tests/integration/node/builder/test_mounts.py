"""`RUN --mount` of secrets, SSH agents and caches, through the docker CLI."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.integration.node.builder.conftest import Project
from tests.support.docker_plugins import needs_plugins
from tests.support.waiting import wait_until

pytestmark = needs_plugins


def test_secret_mount_is_visible_only_to_its_step(every_client: Project) -> None:
    every_client.write(
        "FROM busybox\nRUN --mount=type=secret,id=s cat /run/secrets/s\n", secret="hidden-text"
    )

    printed = every_client.build("-t", "secretive", "--no-cache", "--secret", "id=s,src=secret")

    assert "hidden-text" in printed.err
    assert every_client.run("secretive", "test -e /run/secrets/s || echo gone") == "gone\n"


def test_ssh_agent_is_forwarded(every_client: Project, agent: dict[str, str]) -> None:
    binary = _copy_binary("ssh-add", every_client.directory / "tools")
    every_client.write(f"FROM busybox\nCOPY tools /\nRUN --mount=type=ssh {binary} -l\n")
    every_client.environment = agent

    printed = every_client.build("--no-cache", "--ssh", "default")

    assert "a-key-of-the-client" in printed.err


def test_missing_ssh_agent_is_reported(project: Project) -> None:
    project.write("FROM busybox\nRUN --mount=type=ssh,required=true true\n")

    printed = project.docker("build", ".")

    assert "unset ssh forward key default" in printed.err


def test_cache_mount_persists_across_builds(project: Project) -> None:
    project.write(
        "FROM busybox\nARG V\nRUN --mount=type=cache,target=/c,id=stays ls /c; touch /c/kept-$V\n"
    )
    project.build("--build-arg", "V=1")

    printed = project.build("--build-arg", "V=2")

    assert any(line.endswith(" kept-1") for line in printed.err.splitlines())


@pytest.fixture
def agent(tmp_path: Path) -> Iterator[dict[str, str]]:
    """Start an ssh-agent with one key, and yield its environment variables."""
    if shutil.which("ssh-agent") is None:
        pytest.skip("needs ssh-agent")
    socket_path = tmp_path / "agent"
    process = subprocess.Popen(["ssh-agent", "-D", "-a", socket_path], stdout=subprocess.DEVNULL)
    try:
        wait_until(socket_path.exists, "the agent's socket")
        key = tmp_path / "key"
        keygen = [
            "ssh-keygen",
            "-q",
            "-t",
            "ed25519",
            "-N",
            "",
            "-C",
            "a-key-of-the-client",
            "-f",
            key,
        ]
        subprocess.run(keygen, check=True)
        environment = {"SSH_AUTH_SOCK": str(socket_path)}
        subprocess.run(["ssh-add", "-q", key], env=os.environ | environment, check=True)
        yield environment
    finally:
        process.terminate()
        process.wait()


def _copy_binary(name: str, root: Path) -> str:
    """Copy a host binary and its shared libraries into `root`, and return its path."""
    binary = shutil.which(name)
    assert binary is not None
    libraries = subprocess.run(["ldd", binary], capture_output=True, text=True, check=True).stdout
    paths = [word for line in libraries.splitlines() for word in line.split() if word[0] == "/"]
    for path in (binary, *paths):
        copy = root / path.lstrip("/")
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(path, copy)
    return binary
