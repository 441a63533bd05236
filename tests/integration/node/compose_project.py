"""Run Docker Compose on a project against a daemon."""

from __future__ import annotations

import os
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path

from tests.integration.node.node import Node

BINARY = shutil.which("docker-compose")


@dataclass(frozen=True)
class Project:
    """A directory with a compose file, and the daemon to run it on."""

    node: Node
    directory: Path

    def __call__(self, *args: str) -> str:
        """Run docker-compose, and return its combined stdout and stderr."""
        assert BINARY is not None
        result = subprocess.run(
            [BINARY, "--ansi", "never", *args],
            cwd=self.directory,
            env={**os.environ, "DOCKER_HOST": self.node.url, "COMPOSE_PROJECT_NAME": "shop"},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            timeout=90,
            check=False,
            text=True,
        )
        assert result.returncode == 0, result.stdout
        return result.stdout
