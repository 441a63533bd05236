"""A failed build reports the cause and the Dockerfile line, and leaves nothing behind."""

from __future__ import annotations

import secrets
import signal
import subprocess

import pytest

from tests.integration.node.builder.conftest import Project
from tests.support.docker_plugins import needs_plugins
from tests.support.waiting import wait_until

pytestmark = needs_plugins


@pytest.mark.parametrize(
    ("dockerfile", "fragments"),
    [
        ("FROM busybox\nRUN false\n", (">>> RUN false", "exit code: 1")),
        ("FROM busybox\nRUNN x\n", (">>> RUNN x", "unknown instruction: RUNN")),
        ("FROM busybox\nCOPY nope /\n", (">>> COPY nope /", '"/nope": not found')),
    ],
)
def test_error_shows_the_dockerfile_line(
    every_client: Project, dockerfile: str, fragments: tuple[str]
) -> None:
    every_client.write(dockerfile)

    printed = every_client.docker("build", "--progress=plain", ".")

    assert printed.code == 1
    for fragment in fragments:
        assert fragment in printed.err


def test_unknown_target_stage_is_reported(project: Project) -> None:
    project.write("FROM busybox\n")

    printed = project.docker("build", "--target", "zz", ".")

    assert printed.code == 1
    assert 'target stage "zz" could not be found' in printed.err


def test_interrupted_build_stops_its_command(every_client: Project) -> None:
    command = f"sleep {1000 + secrets.randbelow(10**6)}"
    every_client.write(f"FROM busybox\nRUN exec {command}\n")
    client = every_client.start("build", "--progress=plain", ".")
    wait_until(lambda: _is_running(command), "the command to run")

    client.send_signal(signal.SIGINT)
    _, printed = client.communicate()

    assert client.returncode != 0
    assert "CANCELED" in printed
    wait_until(lambda: not _is_running(command), "the command to exit")


def _is_running(command: str) -> bool:
    pgrep = subprocess.run(["pgrep", "-xf", command], capture_output=True, check=False)
    return pgrep.returncode == 0
