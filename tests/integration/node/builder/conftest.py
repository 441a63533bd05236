"""A daemon, a folder to build, and docker's clients of each version."""

from __future__ import annotations

import os
import re
import subprocess
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path
from typing import IO

import pytest

from tests.docker_plugins import CONFIGS
from tests.integration.node.conftest import new_node, with_busybox
from tests.integration.node.node import TIMEOUT_SCALE, Node

_NUMBER = re.compile(r"^\[[^]]*[0-9]+/[0-9]+\] ")


@dataclass(frozen=True)
class Printed:
    """What a command gave: its exit code, its standard output, its progress and errors."""

    code: int
    out: str
    err: str

    def steps(self) -> dict[str, bool]:
        """Return the names of the steps in plain progress, and whether the cache had them."""
        lines = [line.split(" ", 1) for line in self.err.splitlines() if line.startswith("#")]
        cached = {number for number, text in lines if text == "CACHED"}
        return {_NUMBER.sub("", text): number in cached for number, text in lines if text[0] == "["}


@dataclass
class Project:
    """A folder with a Dockerfile, built by one version of docker's plugins."""

    node: Node
    folder: Path
    config: Path
    environment: Mapping[str, str] = field(default_factory=dict)
    timeout_s: float = 100

    def write(self, dockerfile: str, **files: str) -> None:
        """Write the Dockerfile, and files by their names; `__` in a name is a slash."""
        (self.folder / "Dockerfile").write_text(dockerfile)
        for name, content in files.items():
            path = self.folder / name.replace("__", "/")
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(content)

    def start(self, *arguments: str, output: IO[str] | None = None) -> subprocess.Popen[str]:
        """Start a docker command in the folder; progress and errors can be read.

        With `output`, all that it prints goes there, and it leads a process group.
        """
        return subprocess.Popen(
            ["docker", *arguments],
            cwd=self.folder,
            env=self._environment(),
            text=True,
            stdin=subprocess.DEVNULL,
            stdout=output or subprocess.DEVNULL,
            stderr=output or subprocess.PIPE,
            start_new_session=output is not None,
        )

    def docker(self, *arguments: str, stdin: str | None = None) -> Printed:
        """Run a docker command in the folder to its end, whatever that is."""
        done = subprocess.run(
            ["docker", *arguments],
            cwd=self.folder, env=self._environment(), input=stdin or "",
            text=True, capture_output=True, timeout=self.timeout_s * TIMEOUT_SCALE, check=False,
        )  # fmt: skip
        return Printed(done.returncode, done.stdout, done.stderr)

    def build(self, *arguments: str, where: str = ".", stdin: str | None = None) -> Printed:
        """Build the folder with plain progress; fail with what was printed if it fails."""
        printed = self.docker("build", "--progress=plain", *arguments, where, stdin=stdin)
        assert printed.code == 0, printed.err
        return printed

    def run(self, image: str, command: str) -> str:
        """Return what a shell command prints in a container of an image."""
        printed = self.docker("run", "--rm", "--network=none", image, "sh", "-c", command)
        assert printed.code == 0, printed.err
        return printed.out

    def _environment(self) -> dict[str, str]:
        return {
            **os.environ,
            "DOCKER_HOST": self.node.url,
            "DOCKER_CONFIG": str(self.config),
            "BUILDX_CONFIG": str(self.folder.parent / "buildx"),
            **self.environment,
        }


@pytest.fixture(scope="session")
def build_daemon() -> Iterator[Node]:
    """Lend one daemon to all builds; what they leave in its cache stays."""
    with with_busybox(new_node()) as node:
        yield node


@pytest.fixture
def project(build_daemon: Node, tmp_path: Path) -> Iterator[Project]:
    """Lend a folder for the newest plugins."""
    yield _project(build_daemon, tmp_path, CONFIGS[0])
    build_daemon.remove_containers()


@pytest.fixture(params=CONFIGS, ids=lambda path: path.name)
def every_client(
    request: pytest.FixtureRequest, build_daemon: Node, tmp_path: Path
) -> Iterator[Project]:
    """Lend a folder, for each version of the plugins."""
    yield _project(build_daemon, tmp_path, request.param)
    build_daemon.remove_containers()


def _project(node: Node, root: Path, config: Path) -> Project:
    folder = root / "project"
    folder.mkdir()
    return Project(node, folder, config)
