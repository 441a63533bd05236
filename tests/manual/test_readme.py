"""The README's first commands, typed in a terminal."""

from __future__ import annotations

import os
import subprocess
from contextlib import suppress
from pathlib import Path

from tests.integration.cluster.lan import descendants, kill_all
from tests.manual.conftest import needs_hosts
from tests.manual.pages import ROOT, example

pytestmark = needs_hosts

# The node's default directories and network are private, and end with the namespaces.
_FRESH_MACHINE = """
mount -t tmpfs tmpfs /run; mount -t tmpfs tmpfs /var/lib; ip link set lo up
"""


def read_until(terminal: int, text: str | None) -> str:
    """Read the terminal until it shows a text, or to its end."""
    output = ""
    with suppress(OSError):  # a closed terminal gives EIO
        while text is None or text not in output:
            output += os.read(terminal, 4096).decode(errors="replace")
    return output


def test_first_container_has_a_shell(tmp_path: Path) -> None:
    terminal, other_end = os.openpty()
    commands = _FRESH_MACHINE + example("README.md", "first-container")
    process = subprocess.Popen(
        ["unshare", "--net", "--mount", "--pid", "--fork", "--mount-proc", "bash", "-ec", commands],
        cwd=ROOT,
        env={**os.environ, "SKEP_STATE": str(tmp_path), "DOCKER_CONFIG": str(tmp_path / "cli")},
        stdin=other_end, stdout=other_end, stderr=other_end, start_new_session=True,
    )  # fmt: skip
    os.close(other_end)
    try:
        output = read_until(terminal, "/ # ")
        assert "Hello from container" in output
        os.write(terminal, b"echo sum=$((20 + 22)); exit\n")
        output += read_until(terminal, None)

        assert process.wait() == 0, output
        assert "sum=42" in output
    finally:
        kill_all(descendants([process.pid] if process.poll() is None else []))
        process.wait()
        os.close(terminal)
