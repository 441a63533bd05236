"""Fixtures: a daemon, a build context, and each version of the docker CLI plugins."""

from __future__ import annotations

import os
import re
import subprocess
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import IO

import pytest

from tests.integration.node.conftest import new_node, with_busybox
from tests.integration.node.node import Node
from tests.support.docker_plugins import CONFIGS
from tests.support.waiting import TIMEOUT_SCALE

_STEP_PREFIX = re.compile(r"^\[[^]]*[0-9]+/[0-9]+\] ")


@dataclass(frozen=True)
class CommandResult:
    """The exit code, stdout and stderr of a docker command."""

    code: int
    out: str
    err: str

    def steps(self) -> dict[str, bool]:
        """Map the name of each step in the plain progress output to whether it was cached."""
        lines = [line.split(" ", 1) for line in self.err.splitlines() if line.startswith("#")]
        cached = {number for number, text in lines if text == "CACHED"}
        return {
            _STEP_PREFIX.sub("", text): number in cached for number, text in lines if text[0] == "["
        }


@dataclass
class Project:
    """A build context, and the version of the docker CLI plugins that builds it."""

    node: Node
    directory: Path
    config: Path
    environment: Mapping[str, str] = field(default_factory=dict)
    timeout_s: float = 100

    def write(self, dockerfile: str, **files: str) -> None:
        """Write the Dockerfile and other files. `__` in a file name stands for a slash."""
        (self.directory / "Dockerfile").write_text(dockerfile)
        for name, content in files.items():
            path = self.directory / name.replace("__", "/")
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(content)

    def start(self, *arguments: str, output: IO[str] | None = None) -> subprocess.Popen[str]:
        """Start a docker command in the context directory, with stderr on a pipe.

        With `output`, stdout and stderr go to that file, and the command leads a process group.
        """
        return subprocess.Popen(
            ["docker", *arguments],
            cwd=self.directory,
            env=self._environment(),
            text=True,
            stdin=subprocess.DEVNULL,
            stdout=output or subprocess.DEVNULL,
            stderr=output or subprocess.PIPE,
            start_new_session=output is not None,
        )

    def docker(self, *arguments: str, stdin: str | None = None) -> CommandResult:
        """Run a docker command in the context directory, without checking its exit code."""
        result = subprocess.run(
            ["docker", *arguments],
            cwd=self.directory, env=self._environment(), input=stdin or "",
            text=True, capture_output=True, timeout=self.timeout_s * TIMEOUT_SCALE, check=False,
        )  # fmt: skip
        return CommandResult(result.returncode, result.stdout, result.stderr)

    def build(self, *arguments: str, context: str = ".", stdin: str | None = None) -> CommandResult:
        """Build with plain progress output, and fail with that output if the build fails."""
        printed = self.docker("build", "--progress=plain", *arguments, context, stdin=stdin)
        assert printed.code == 0, printed.err
        return printed

    def run(self, image: str, command: str) -> str:
        """Run a shell command in a container of `image` and return its output."""
        printed = self.docker("run", "--rm", "--network=none", image, "sh", "-c", command)
        assert printed.code == 0, printed.err
        return printed.out

    def _environment(self) -> dict[str, str]:
        return {
            **os.environ,
            "DOCKER_HOST": self.node.url,
            "DOCKER_CONFIG": str(self.config),
            "BUILDX_CONFIG": str(self.directory.parent / "buildx"),
            **self.environment,
        }


@pytest.fixture(scope="session")
def build_daemon() -> Iterator[Node]:
    """Share one daemon, and its build cache, among all build tests."""
    with with_busybox(new_node()) as node:
        yield node


@pytest.fixture
def project(build_daemon: Node, tmp_path: Path) -> Iterator[Project]:
    """Yield a project that uses the newest CLI plugins."""
    yield _create_project(build_daemon, tmp_path, CONFIGS[0])
    build_daemon.remove_containers()


@pytest.fixture(params=CONFIGS, ids=lambda path: path.name)
def every_client(
    request: pytest.FixtureRequest, build_daemon: Node, tmp_path: Path
) -> Iterator[Project]:
    """Yield a project for each version of the CLI plugins."""
    yield _create_project(build_daemon, tmp_path, request.param)
    build_daemon.remove_containers()


def _create_project(node: Node, root: Path, config: Path) -> Project:
    directory = root / "project"
    directory.mkdir()
    return Project(node, directory, config)
