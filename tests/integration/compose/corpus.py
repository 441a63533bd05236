"""The compose files of `tests/data/compose`, and the shell in which they are read."""

from __future__ import annotations

import os
import shutil
import subprocess
from pathlib import Path

import pytest

DIRECTORY = Path(__file__).parents[2] / "data/compose"

# Folders with files for `docker stack deploy`, which are merged in the order of their names.
STACK_CASES = sorted((DIRECTORY / "stack").iterdir())
# Folders with a project for `docker compose`.
SPEC_CASES = sorted((DIRECTORY / "spec").iterdir())

SHELL = {
    "HOME": "/home/user",
    "TAG": "1.2",
    "EMPTY": "",
    "COUNT": "3",
    "YES": "Yes",
    "FROM_SHELL": "from the shell",
}


def _has_docker_28() -> bool:
    if shutil.which("docker") is None:
        return False
    return subprocess.check_output(["docker", "--version"]).startswith(b"Docker version 28.")


# Other releases know other keys, and order ports differently.
needs_docker = pytest.mark.skipif(not _has_docker_28(), reason="needs docker 28")


def list_files(case: Path) -> list[str]:
    """Return the files of a stack case."""
    return [str(path) for path in sorted(case.rglob("*.yml"), key=lambda path: path.name)]


def run_docker(host: str, config: Path, *args: str, cwd: Path | None = None) -> str:
    """Run the docker command with only the variables of SHELL, and return its output."""
    own = {"PATH": os.environ["PATH"], "DOCKER_HOST": host, "DOCKER_CONFIG": config}
    result = subprocess.run(
        ["docker", *args], env=SHELL | own, cwd=cwd, capture_output=True, text=True, check=False
    )
    assert result.returncode == 0, result.stderr
    return result.stdout


def deploy_with_docker(host: str, config: Path, files: list[str], name: str) -> None:
    """Run `docker stack deploy`, without asking a registry."""
    flags = [f"--compose-file={file}" for file in files]
    run_docker(host, config, "stack", "deploy", "--resolve-image=never", *flags, name)
