"""Skip tests that need a recent Docker CLI: Debian 12's is from 2020 and lacks newer flags."""

from __future__ import annotations

import shutil
import subprocess
from functools import cache

import pytest


def needs_docker_cli(major: int) -> pytest.MarkDecorator:
    """Skip the test if the Docker CLI is older than this major version."""
    reason = f"needs a docker command of version {major} or newer"
    return pytest.mark.skipif(0 < _version() < major, reason=reason)


@cache
def _version() -> int:
    """Return the CLI's major version, or 0 if it is not installed."""
    if shutil.which("docker") is None:
        return 0
    output = subprocess.run(
        ["docker", "--version"], capture_output=True, text=True, check=True
    ).stdout
    return int(output.removeprefix("Docker version ").partition(".")[0])
