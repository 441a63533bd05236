"""The README's commands for one node, typed in a terminal."""

from __future__ import annotations

import os
import re
import subprocess
from contextlib import suppress
from pathlib import Path

from tests.integration.cluster.lan import descendants, kill_all
from tests.manual import fresh_machine
from tests.manual.conftest import needs_hosts
from tests.manual.pages import ROOT, example

pytestmark = needs_hosts


def read_until(terminal: int, pattern: str | None) -> str:
    """Read the terminal until it shows a pattern, or to its end."""
    output = ""
    with suppress(OSError):  # a closed terminal gives EIO
        while pattern is None or not re.search(pattern, output):
            output += os.read(terminal, 4096).decode(errors="replace")
    return output


def test_first_container_has_a_shell(tmp_path: Path) -> None:
    terminal, other_end = os.openpty()
    script = example("README.md", "first-container", {"make down  ": "skep version; make down  "})
    process = subprocess.Popen(
        fresh_machine.command(script),
        cwd=ROOT,
        env=fresh_machine.environment(tmp_path),
        stdin=other_end, stdout=other_end, stderr=other_end, start_new_session=True,
    )  # fmt: skip
    os.close(other_end)
    try:
        output = read_until(terminal, "[/~] # ")  # newer versions of busybox shorten the home
        assert "Hello from container" in output
        os.write(terminal, b"echo sum=$((20 + 22)); exit\n")
        output += read_until(terminal, None)

        assert process.wait() == 0, output
        assert "sum=42" in output
    finally:
        kill_all(descendants([process.pid] if process.poll() is None else []))
        process.wait()
        os.close(terminal)
