"""Run commands of the manual as a reader would: in bash, on a host of a test cluster."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

from tests.integration.cluster.host import Host
from tests.support.waiting import TIMEOUT_SCALE

# The manual names the default socket. A private /run makes that the socket of this host.
_ENTER = """
mount -t tmpfs tmpfs /run && ln -s "$1" /run/skep.sock && exec bash -e -o pipefail -c "$2"
"""


def home(host: Host) -> Path:
    """Return the directory in which commands run on this host."""
    directory = host.root / "home"
    directory.mkdir(exist_ok=True)
    return directory


def start(host: Host, commands: str) -> subprocess.Popen[str]:
    """Start commands with `docker` and `skep` pointing at the host; stop at the first error."""
    namespace = f"/run/netns/{host.network.namespace(host.number)}"
    return subprocess.Popen(
        [
            *("nsenter", f"--net={namespace}", "unshare", "--mount", "--propagation=slave"),
            *("sh", "-c", _ENTER, "-", str(host.socket), commands),
        ],
        cwd=home(host),
        env={
            **os.environ,
            "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
            "DOCKER_HOST": "unix:///run/skep.sock",
            "DOCKER_CONFIG": str(host.root / "cli"),
        },
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )


def finish(process: subprocess.Popen[str], exit_code: int = 0, timeout_s: float = 100) -> str:
    """Wait for started commands, check their exit code, and return their output and errors."""
    try:
        output, _ = process.communicate(timeout=timeout_s * TIMEOUT_SCALE)
    finally:
        process.kill()
    assert process.returncode == exit_code, output
    return output


def run(host: Host, commands: str, exit_code: int = 0, timeout_s: float = 100) -> str:
    """Run commands to completion; return their output."""
    return finish(start(host, commands), exit_code, timeout_s)
